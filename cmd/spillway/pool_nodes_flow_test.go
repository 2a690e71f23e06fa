package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const gpuNodePath = "/api/v1/nodes/spillway-cloud.gpu"

// withSecondNode borrows from cloud with two virtual nodes and no controller. The second has one pod of the group train.
func withSecondNode(t *testing.T, podsOnFirst int) *pair {
	type object = map[string]any
	p := newPair(t)
	p.Home.Put("/apis/spillway.dev/v1alpha1/peerings/cloud",
		clustertest.Stored("", "cloud", nil, object{"spec": object{"clusterID": "id-cloud", "borrow": object{}}}))
	p.Home.Put("/api/v1/nodes/spillway-cloud", clustertest.Stored("", "spillway-cloud", object{v1alpha1.LabelPeer: "cloud"}, nil))

	for i := range podsOnFirst {
		p.addPod(fmt.Sprintf("web-7-%02d", i), "web-7")
	}

	p.Home.Put(gpuNodePath, clustertest.Stored("", "spillway-cloud.gpu", object{v1alpha1.LabelPeer: "cloud", v1alpha1.LabelPool: "gpu"}, nil))
	pod := clustertest.Stored("shop", "train-0", object{"group": "train"}, object{"spec": object{"nodeName": "spillway-cloud.gpu"}})
	pod["metadata"].(object)["ownerReferences"] = []any{object{"kind": "ReplicaSet", "name": "train", "controller": true}}
	pod["metadata"].(object)["annotations"] = object{v1alpha1.AnnotationBurst: "cloud"}
	p.Home.Put("/api/v1/namespaces/shop/pods/train-0", pod)
	return p
}

// putControllerLease fakes a controller that is alive, but does nothing.
func (p *pair) putControllerLease() {
	p.Home.Put("/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases/"+v1alpha1.ControllerLease,
		clustertest.Stored(v1alpha1.SystemNamespace, v1alpha1.ControllerLease, nil, map[string]any{"spec": map[string]any{
			"leaseDurationSeconds": 3600, "renewTime": time.Now().UTC().Format("2006-01-02T15:04:05.000000Z")}}))
}

// All nodes are cordoned before the first pod leaves, so that its replacement is not bound to another pool.
func TestSeveralNodes_CordonedThenEmptied(t *testing.T) {
	for _, args := range [][]string{{"drain", "cloud"}, {"unpeer", "cloud", "--force"}} {
		t.Run(args[0], func(t *testing.T) {
			p := withSecondNode(t, 1)
			p.mustRun(t, args...)
			writes := p.Home.Written()
			cordon := slices.Index(writes, "PATCH "+gpuNodePath)
			first := slices.IndexFunc(writes, func(w string) bool { return strings.Contains(w, "web-7-00") })
			if p.countPods() != 0 || cordon < 0 || first < cordon {
				t.Errorf("%d pods are left; written: %v", p.countPods(), writes)
			}
			if exists := slices.Contains(p.Home.Paths(), gpuNodePath); exists != (args[0] == "drain") {
				t.Errorf("the second node exists: %t", exists)
			}
		})
	}
}

func TestSeveralNodes_UnpeerNamesRemainingPods(t *testing.T) {
	p := withSecondNode(t, 0)
	p.putControllerLease()
	if code, _, errs := p.run(t, "unpeer", "cloud", "--timeout", "5s"); code != exitFailed || !strings.Contains(errs, "shop/train-0") {
		t.Errorf("exit %d\n%s", code, errs)
	}
}

func TestSeveralNodes_RepatriateSkipsGroups(t *testing.T) {
	for label, want := range map[string]struct {
		timeout string
		code    int
	}{"group": {"1m", 0}, "other": {"1s", exitFailed}} {
		t.Run(label, func(t *testing.T) {
			p := withSecondNode(t, 0)
			p.putControllerLease()
			p.putPolicy(map[string]any{"when": "Burst", "burst": map[string]any{"together": map[string]any{"label": label}}}, nil)
			if code, out, errs := p.run(t, "repatriate", "-n", "shop", "--timeout", want.timeout); code != want.code {
				t.Errorf("together by %s: exit %d, want %d\n%s%s", label, code, want.code, out, errs)
			}
		})
	}
}
