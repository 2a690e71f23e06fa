package unpeer

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestNeedsAbandon(t *testing.T) {
	for name, row := range map[string]struct {
		reason, annotation string
		want               bool
	}{
		"no volumes":               {},
		"the peer answers":         {reason: v1alpha1.ReasonVolumesInPeer},
		"the peer does not answer": {reason: v1alpha1.ReasonVolumesUnreachable, want: true},
		"already annotated":        {reason: v1alpha1.ReasonVolumesUnreachable, annotation: "true"},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationAbandonVolumes: row.annotation}}}
			if row.reason != "" {
				p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionVolumesRemoved,
					Status: metav1.ConditionFalse, Reason: row.reason}}
			}
			if got := needsAbandon(p); got != row.want {
				t.Errorf("%s: %t, want %t", name, got, row.want)
			}
		})
	}
}

// A second unpeer --borrow-only, such as one with --force, continues the removal that the first one started.
func TestRemovalAtHome_ContinuesEarlierRemoval(t *testing.T) {
	p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{}}}
	p.Finalizers = []string{peerings.FinalizerConsumer, peerings.FinalizerProvider}
	if r := removalAtHome(nil, p, true); !r.borrow || r.deletesPeering() || r.isFinished(p) {
		t.Errorf("borrow %t, deletesPeering %t, finished %t; want true, false, false", r.borrow, r.deletesPeering(), r.isFinished(p))
	}
}
