package nodepool

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func parseTaints(s string) (taints []corev1.Taint) {
	for entry := range strings.FieldsSeq(s) {
		taints = append(taints, ParseTaint(entry))
	}
	return taints
}

func TestNodeOf(t *testing.T) {
	got := NodeOf(&corev1.Node{
		ObjectMeta: metav1.ObjectMeta{
			Name: "far.gpu", Labels: map[string]string{v1alpha1.LabelPool: "gpu", "set-by": "kubectl"},
			Annotations: map[string]string{
				AnnotationLastAppliedMeta:      `{"labels":{"spillway.dev/pool":"gpu"}}`,
				v1alpha1.AnnotationOwnedTaints: "spillway.dev/pool=gpu,nvidia.com/gpu",
				v1alpha1.AnnotationCapacity:    exampleInfo().Encode(),
			},
		},
		Status: corev1.NodeStatus{Capacity: resources("pods=10"), Allocatable: resources("pods=11")},
	})

	want := Node{
		Name: "far.gpu", Pool: "gpu", Labels: map[string]string{v1alpha1.LabelPool: "gpu"}, LabelsKnown: true,
		Taints: parseTaints("spillway.dev/pool=gpu nvidia.com/gpu"), Offer: resources("pods=10"), Info: exampleInfo(),
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("node (-want +got):\n%s", diff)
	}
}

func TestIsExtraNode(t *testing.T) {
	for name, row := range map[string]struct {
		node, peer, pool string
		want             bool
	}{
		"a further pool":                 {"far.gpu", "cloud", "gpu", true},
		"the peer's own node":            {"far", "cloud", "cpu", false},
		"a node of another peer":         {"far.gpu", "edge", "gpu", false},
		"a real node with copied labels": {"worker-1", "cloud", "gpu", false},
	} {
		t.Run(name, func(t *testing.T) {
			node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: row.node,
				Labels: map[string]string{v1alpha1.LabelPeer: row.peer, v1alpha1.LabelPool: row.pool}}}
			if got := IsExtraNode(node, "cloud", "far"); got != row.want {
				t.Errorf("%s: %t, want %t", name, got, row.want)
			}
		})
	}
}

func TestMergeTaints(t *testing.T) {
	for name, row := range map[string]struct{ existing, owned, desired, want, annotation string }{
		"taints are added":                 {existing: "other", desired: "a b=1", want: "other a b=1", annotation: "a,b=1"},
		"nothing changes":                  {existing: "a other", owned: "a", desired: "a", want: "a other", annotation: "a"},
		"a value changes":                  {existing: "a=1", owned: "a=1", desired: "a=2", want: "a=2", annotation: "a=2"},
		"only owned taints are removed":    {existing: "a other", owned: "a", want: "other"},
		"a removed taint is restored":      {owned: "a", desired: "a", want: "a", annotation: "a"},
		"another's taint with the key":     {existing: "a=theirs", desired: "a=ours", want: "a=theirs"},
		"the pool's taint is always owned": {existing: "spillway.dev/pool=old"},
	} {
		t.Run(name, func(t *testing.T) {
			got, annotation := MergeTaints(parseTaints(row.existing), parseTaints(row.owned), parseTaints(row.desired))
			if diff := cmp.Diff(parseTaints(row.want), got, cmpopts.EquateEmpty()); diff != "" || annotation != row.annotation {
				t.Errorf("%s: annotation %q, want %q; taints (-want +got):\n%s", name, annotation, row.annotation, diff)
			}
		})
	}
}
