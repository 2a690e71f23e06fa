package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

// withVolumeInPeer has a StatefulSet's pod with a volume of class spillway in the peer, and a stateless pod beside it.
func withVolumeInPeer(t *testing.T, when string) *pair {
	p := withPods(t, 1)
	p.putPolicy(map[string]any{"when": when}, nil)
	p.Home.PutYAML(t, "/apis/storage.k8s.io/v1/storageclasses/spillway", "{metadata: {name: spillway}, provisioner: spillway.dev/volumes}")
	p.Home.PutYAML(t, "/api/v1/persistentvolumes/disk", "{metadata: {name: disk, labels: {spillway.dev/peer: cloud}}}")
	p.Home.PutYAML(t, "/api/v1/namespaces/shop/persistentvolumeclaims/data-db-0",
		"{metadata: {name: data-db-0, namespace: shop}, spec: {storageClassName: spillway, volumeName: disk}}")
	p.Home.PutYAML(t, "/api/v1/namespaces/shop/pods/db-0", `{metadata: {name: db-0, namespace: shop, annotations: {spillway.dev/burst: cloud},
		ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, controller: true}]},
		spec: {nodeName: spillway-cloud, volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-0}}]}, status: {phase: Running}}`)
	return p
}

// Neither drain nor unpeer removes a pod that may have no other place.
func TestStrandedPods(t *testing.T) {
	for name, row := range map[string]struct {
		prepare func(*testing.T, *pair)
		want    string
	}{
		"a volume in the peer": {func(*testing.T, *pair) {}, "PVC data-db-0 has its volume in peer cloud"},
		"unknown volumes":      {func(_ *testing.T, p *pair) { p.Home.Deny("get persistentvolumeclaims") }, "you may not read its PVCs"},
		"unknown policies": {func(_ *testing.T, p *pair) {
			p.Home.Drop("/api/v1/namespaces/shop/pods/db-0")
			p.Home.Deny("get offloadpolicies")
		}, "you may not read the OffloadPolicies"},
		"unknown residency": {func(t *testing.T, p *pair) {
			p.Home.Drop("/api/v1/namespaces/shop/pods/db-0")
			p.putPolicy(map[string]any{"when": "Always"}, nil)
			p.Home.PutYAML(t, "/api/v1/nodes/edge", `{metadata: {name: edge, labels: {spillway.dev/peer: edge}},
				status: {allocatable: {cpu: "8"}, conditions: [{type: Ready, status: "True"}]}}`)
			p.mustRun(t, "drain", "cloud", "--dry-run")
			p.Home.Deny("get secrets")
		}, "you may not read its data residency rules"},
	} {
		t.Run(name, func(t *testing.T) {
			p := withVolumeInPeer(t, "Allowed")
			row.prepare(t, p)
			for _, args := range [][]string{{"drain", "cloud"}, {"drain", "cloud", "--dry-run"}, {"unpeer", "cloud"}} {
				t.Run(strings.Join(args, " "), func(t *testing.T) {
					if code, out, errs := p.run(t, args...); code != exitFailed || !strings.Contains(errs, row.want) || !strings.Contains(errs, "1 pod can run in cloud only") {
						t.Errorf("%v: exit %d\n%s%s", args, code, out, errs)
					}
				})
			}

			if slices.ContainsFunc(p.Home.Written(), isEviction) {
				t.Errorf("written: %v", p.Home.Written())
			}

			p.mustRun(t, "drain", "cloud", "--force")
			if p.countPods() != 0 {
				t.Error("pods are left after --force")
			}
		})
	}
}

func TestRepatriate_DoesNotWaitForPodsThatStay(t *testing.T) {
	p := withVolumeInPeer(t, "Burst")
	p.Home.Drop("/api/v1/namespaces/shop/pods/web-7-00")
	if out := p.mustRun(t, "repatriate", "-n", "shop"); !strings.Contains(out, "1 pod of shop/web will stay in peers: pods with PVCs") {
		t.Error(out)
	}
}

func TestUnpeer_MovingPodIsNotLost(t *testing.T) {
	p := withShop(t)
	pod := clustertest.Stored("shop", "web-7-00", map[string]any{"spillway.dev/moving": "uid"}, map[string]any{"spec": map[string]any{"nodeName": "spillway-cloud"}})
	pod["metadata"].(map[string]any)["annotations"] = map[string]any{"spillway.dev/moving": `{"controller":"web-7"}`}
	p.Home.Put("/api/v1/namespaces/shop/pods/web-7-00", pod)
	if out := p.mustRun(t, "unpeer", "cloud", "--dry-run"); strings.Contains(out, "lost") || !strings.Contains(out, "ReplicaSet shop/web-7 (1)") {
		t.Error(out)
	}
}
