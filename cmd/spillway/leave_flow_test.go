package main

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// withQueueInPeer has the three Ready pods of the StatefulSet queue in the peer, with a budget.
func withQueueInPeer(t *testing.T) *pair {
	p := newPair(t)
	t.Run("peer", func(t *testing.T) { // the controllers stop with this subtest, but their Leases stay valid
		p.RunControllers(t)
		p.mustRun(t, "peer", "--remote-context", "cloud")
	})
	p.Home.Written()
	p.Cloud.Written()

	p.Home.PutYAML(t, "/api/v1/namespaces/shop", "{metadata: {name: shop}}")
	for i := range 3 {
		p.Home.PutYAML(t, fmt.Sprint("/api/v1/namespaces/shop/pods/queue-", i), fmt.Sprintf(`{metadata: {name: queue-%d, namespace: shop,
			ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: queue, uid: queue, controller: true}]},
			spec: {nodeName: spillway-cloud}, status: {phase: Running, conditions: [{type: Ready, status: "True"}]}}`, i))
	}

	p.Home.PutYAML(t, "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/quorum", "{metadata: {name: quorum, namespace: shop}, spec: {selector: {}}}")
	return p
}

func (p *pair) expectFailureWith(t *testing.T, command string, wants ...string) {
	t.Helper()
	code, out, errs := p.run(t, strings.Fields(command)...)
	for _, want := range wants {
		if code != exitFailed || !strings.Contains(out+errs, want) {
			t.Errorf("%s: exit %d, want a failure with %q\n%s%s", command, code, want, out, errs)
		}
	}
}

func TestUnpeer_UnreachableStatefulSet(t *testing.T) {
	p := withQueueInPeer(t)
	p.putPolicy(map[string]any{"when": "Always"}, nil)
	p.Home.PutYAML(t, "/api/v1/nodes/spillway-cloud", `{metadata: {name: spillway-cloud, labels: {spillway.dev/peer: cloud}},
		status: {conditions: [{type: Ready, status: "False"}]}}`)
	p.expectFailureWith(t, "unpeer cloud", "3 pods of StatefulSets would run twice", "keep running in the peer",
		"their replacements stay Pending: shop/queue-0", "PodDisruptionBudgets are skipped", "PersistentVolumes")
	expectNoWrites(t, p)
}

// No controller finishes these removals, so the annotation can be read.
func TestUnpeer_ForceAnnotation(t *testing.T) {
	for command, want := range map[string]string{
		"unpeer cloud":         "",
		"unpeer cloud --force": "true",
		"unpeer home --context cloud --remote-context home": v1alpha1.ForceRemovalImmediate,
	} {
		t.Run(command, func(t *testing.T) {
			p := withQueueInPeer(t)
			p.expectFailureWith(t, command+" --timeout 3s", "pods are still on node")
			peering, err := p.Open(t, "home").Peerings.Get(t.Context(), "cloud", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if got := peering.Annotations[v1alpha1.AnnotationForceRemoval]; got != want {
				t.Errorf("the annotation is %q, want %q", got, want)
			}
		})
	}
}

func TestUnpeer_NamesBudgets(t *testing.T) {
	for version, want := range map[string]string{
		"0.4.0": "in spite of the PodDisruptionBudgets shop/quorum. To respect them, first run: spillway drain",
		"0.5.0": "can delay the removal: shop/quorum",
	} {
		t.Run(version, func(t *testing.T) {
			p := withQueueInPeer(t)
			p.Home.PutYAML(t, "/apis/apps/v1/namespaces/spillway-system/deployments/"+cluster.ControllerName,
				"{metadata: {name: "+cluster.ControllerName+", labels: {app.kubernetes.io/version: "+version+"}}}")
			if out := p.mustRun(t, "unpeer", "cloud", "--dry-run"); !strings.Contains(out, want) {
				t.Errorf("output lacks %q:\n%s", want, out)
			}
		})
	}
}

func TestDrain_WaitsForReplacements(t *testing.T) {
	p := withQueueInPeer(t)
	p.Home.PutYAML(t, "/api/v1/namespaces/shop/pods/queue-3", `{metadata: {name: queue-3, namespace: shop,
		ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: queue, uid: queue, controller: true}]}, spec: {nodeName: local},
		status: {conditions: [{type: Ready, status: "False", lastTransitionTime: "2020-01-01T00:00:00Z"}]}}`)
	p.expectFailureWith(t, "drain cloud --timeout 3s", "0 of 3 gone; 3 wait for replacements that cannot start")

	if out := p.mustRun(t, "drain", "cloud", "--force"); !strings.Contains(out, "3 pods evicted") {
		t.Error(out)
	}
}

// The controller would hold the pod of a discarded volume forever, because it can run nowhere else.
func TestUnpeer_DeletesOnlyPodsOfDiscardedVolumes(t *testing.T) {
	p := withQueueInPeer(t)
	p.Home.PutYAML(t, "/api/v1/persistentvolumes/disk", `{metadata: {name: disk, labels: {spillway.dev/peer: cloud},
		annotations: {spillway.dev/transferred-by: t}, finalizers: [`+v1alpha1.FinalizerVolume+`]}, spec: {claimRef: {namespace: shop, name: data}}}`)
	p.Home.PutYAML(t, "/api/v1/namespaces/shop/persistentvolumeclaims/data", "{metadata: {name: data, namespace: shop}, spec: {volumeName: disk}}")
	p.Home.PutYAML(t, "/api/v1/namespaces/shop/pods/db-0", `{metadata: {name: db-0, namespace: shop,
		ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, controller: true}]},
		spec: {nodeName: spillway-cloud, volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]}, status: {phase: Running}}`)

	p.expectFailureWith(t, "unpeer cloud --discard-volumes --timeout 3s", "still on node spillway-cloud: shop/queue-0, shop/queue-1, shop/queue-2")
}
