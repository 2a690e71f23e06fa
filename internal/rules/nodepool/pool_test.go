package nodepool

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func exampleInfo() *Info {
	return &Info{Order: 2, PoolCapacity: v1alpha1.PoolCapacity{
		Nodes: 3, LargestNode: resources("cpu=8"), ScheduledPods: 5,
		FreeNodes: []v1alpha1.FreeNodes{{Count: 3, Free: resources("cpu=4")}},
	}}
}

func TestInfoOf(t *testing.T) {
	for annotation, want := range map[string]*Info{exampleInfo().Encode(): exampleInfo(), "": nil, "{": nil} {
		t.Run(annotation, func(t *testing.T) {
			node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationCapacity: annotation}}}
			if diff := cmp.Diff(want, InfoOf(node)); diff != "" {
				t.Errorf("annotation %q (-want +got):\n%s", annotation, diff)
			}
		})
	}
}

func TestPlaceName(t *testing.T) {
	for pool, want := range map[string]string{"": "cloud", "gpu": "pool gpu of cloud"} {
		t.Run(pool, func(t *testing.T) {
			node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: "cloud", v1alpha1.LabelPool: pool}}}
			if got := PlaceName(node); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
