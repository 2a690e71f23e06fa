package provider

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A Node created by an earlier version gets the taint's value in a single write, and keeps changes made by others.
func TestNode_AdoptSetsTaintValue(t *testing.T) {
	other := corev1.Taint{Key: "maintenance", Value: "tonight", Effect: corev1.TaintEffectNoExecute}
	ours := corev1.Taint{Key: v1alpha1.TaintVirtualNode, Effect: corev1.TaintEffectNoSchedule}
	named := corev1.Taint{Key: v1alpha1.TaintVirtualNode, Value: "cloud", Effect: corev1.TaintEffectNoSchedule}
	for name, row := range map[string]struct {
		before, want []corev1.Taint
		writes       int
	}{
		"a taint without value":        {[]corev1.Taint{other, ours}, []corev1.Taint{other, named}, 1},
		"a taint with the peer's name": {[]corev1.Taint{named, other}, []corev1.Taint{named, other}, 0},
		"a taint that was removed":     {[]corev1.Taint{other}, []corev1.Taint{other}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			peer := peerWithOffer()
			client := informertest.NewClientset(&corev1.Node{
				ObjectMeta: metav1.ObjectMeta{Name: peer.NodeName}, Spec: corev1.NodeSpec{Taints: row.before, Unschedulable: true},
			})

			n := newNodeController(peer.NodeName, client, ownNodeState(peer), func() {})
			for range 2 {
				if exists, err := n.adopt(t.Context()); err != nil || !exists {
					t.Fatalf("exists: %v, error %v", exists, err)
				}
			}

			got, err := client.CoreV1().Nodes().Get(t.Context(), peer.NodeName, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(row.want, got.Spec.Taints); diff != "" || !got.Spec.Unschedulable {
				t.Errorf("taints (-want +got):\n%s; cordoned: %v", diff, got.Spec.Unschedulable)
			}

			writes := 0
			for _, a := range client.Actions() {
				if a.GetVerb() == "patch" {
					writes++
				}
			}

			if writes != row.writes {
				t.Errorf("%d writes, want %d", writes, row.writes)
			}
		})
	}

	exists, err := newNodeController("new", informertest.NewClientset(), ownNodeState(peerWithOffer()), func() {}).adopt(t.Context())
	if err != nil || exists {
		t.Errorf("missing Node: exists %v, error %v", exists, err)
	}
}

// Topology labels set by an earlier version survive adoption, and are not restored after a user removes them.
func TestNode_AdoptKeepsTopologyLabels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := map[string]string{corev1.LabelHostname: "spillway-cloud", corev1.LabelTopologyZone: "eu-1", "gone": "yes"}
		peer := peerWithOffer()
		client := informertest.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: peer.NodeName, Labels: old,
			Annotations: map[string]string{
				nodepool.AnnotationLastAppliedMeta:            `{"name":"spillway-cloud","labels":{"kubernetes.io/hostname":"spillway-cloud","topology.kubernetes.io/zone":"eu-1","gone":"yes"}}`,
				"virtual-kubelet.io/last-applied-node-status": `{}`,
			}}})

		labels := func() map[string]string {
			node, err := client.CoreV1().Nodes().Get(t.Context(), peer.NodeName, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			return node.Labels
		}

		n := newNodeController(peer.NodeName, client, ownNodeState(peer), func() {})
		go n.run(t.Context())
		<-time.After(time.Minute)
		synctest.Wait()

		got := labels()
		if got[corev1.LabelHostname] == "" || got[corev1.LabelTopologyZone] == "" || got["gone"] != "" ||
			got[labelExcludeDisruption] == "" {
			t.Errorf("labels %v: want hostname and zone kept, other stale labels removed, and new labels added", got)
		}

		patch := []byte(`{"metadata":{"labels":{"kubernetes.io/hostname":null}}}`)
		if _, err := client.CoreV1().Nodes().Patch(t.Context(), peer.NodeName, types.MergePatchType, patch,
			metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}

		<-time.After(time.Hour)
		synctest.Wait()
		if name, restored := labels()[corev1.LabelHostname]; restored {
			t.Errorf("the label %s was restored", name)
		}
	})
}

// spec.providerID is immutable, so the controller must not try to change that of a Node created by the first build of chart 0.2.
func TestNode_KeepsProviderID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const old = "spillway://5f0f3d0e-2a38-4b6c-9f5d-6b1c3f1f8a11"
		peer := peerWithOffer()
		client := informertest.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: peer.NodeName},
			Spec: corev1.NodeSpec{ProviderID: old}})
		n := newNodeController(peer.NodeName, client, ownNodeState(peer), func() {})
		go n.run(t.Context())
		<-time.After(time.Minute)
		peer.Lost = true
		peer.Reason = "PeerUnreachable"
		n.setState(ownNodeState(peer))
		<-time.After(time.Hour)
		synctest.Wait()

		node, err := client.CoreV1().Nodes().Get(t.Context(), peer.NodeName, metav1.GetOptions{})
		if err != nil || node.Spec.ProviderID != old || isNodeReady(node) {
			t.Errorf("providerID is %s, want %s; ready: %t; %v", node.Spec.ProviderID, old, isNodeReady(node), err)
		}

		for _, a := range client.Actions() {
			if p, ok := a.(clienttesting.PatchAction); ok && strings.Contains(string(p.GetPatch()), "providerID") {
				t.Errorf("providerID was patched: %s", p.GetPatch())
			}
			if a.Matches("update", "nodes") {
				t.Errorf("the Node was updated instead of patched")
			}
		}
	})
}
