package peering

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Data residency rules select labels, whose changes do not raise the generation.
func TestIsUnchanged_Labels(t *testing.T) {
	if isUnchanged(&v1alpha1.Peering{}, &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"region": "us"}}}) {
		t.Error("a new label causes no reconcile")
	}
}

func TestTrimPeering(t *testing.T) {
	p := peeringtest.PeeringWith(nil, nil, nil)
	p.ManagedFields = append(p.ManagedFields, metav1.ManagedFieldsEntry{Manager: "spillway-gateway-0", Subresource: "status"})
	trimPeering(p)
	if len(p.ManagedFields) != 2 {
		t.Errorf("%d entries are kept, want the 2 for the spec", len(p.ManagedFields))
	}
}
