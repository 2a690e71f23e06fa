package cached

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A trimmed policy still identifies pods that were steered by its earlier version.
func TestTrimManagedFields_KeepsTimes(t *testing.T) {
	written := metav1.NewTime(time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC))
	p := &v1alpha1.OffloadPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "shop", ManagedFields: []metav1.ManagedFieldsEntry{
			{Manager: "kubectl", Time: &written, FieldsV1: metav1.NewFieldsV1("{}")},
			{Manager: "spillway", Time: &metav1.Time{}, Subresource: "status"}}},
		Spec: v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "clowd"}}},
	}

	pending := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", CreationTimestamp: written,
		Annotations: map[string]string{v1alpha1.AnnotationPolicy: "p"}}}
	steered, _ := policy.NewSet([]*v1alpha1.OffloadPolicy{p}, nil).Steer(pending)
	pending.Spec.Tolerations = steered.Tolerations
	pending.Spec.Affinity = steered.Affinity
	p.Spec.Peers[0].Name = "cloud"
	trimManagedFields(p)
	if p.ManagedFields[0].FieldsV1 != nil || !policy.NewSet([]*v1alpha1.OffloadPolicy{p}, nil).Outdated(pending) {
		t.Errorf("the pod is not outdated: %+v", p.ManagedFields)
	}
}
