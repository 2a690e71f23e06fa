package translate

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestPlaceholderStatus_IsStable checks that a later call causes no write, and that existing conditions are kept.
func TestPlaceholderStatus_IsStable(t *testing.T) {
	now := metav1.Unix(1_800_000_000, 0)
	local := &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{
		{Type: corev1.PodScheduled, Status: corev1.ConditionTrue}, {Type: corev1.PodReady, Status: corev1.ConditionFalse},
	}}}
	before := local.DeepCopy()
	s := PlaceholderStatus(local, "OffloadNotAllowed", "real nodes only", now)
	if patch, err := StatusPatch(before, local.Status); patch != nil || err != nil {
		t.Errorf("the pod itself was changed: %s, %v", patch, err)
	}
	if c := Condition(s.Conditions, corev1.PodReady); c.Status != corev1.ConditionTrue || !c.LastTransitionTime.Equal(&now) {
		t.Errorf("Ready: %v", c)
	}

	if Condition(s.Conditions, corev1.PodScheduled) == nil {
		t.Error("PodScheduled is gone")
	}

	local.Status = s
	patch, err := StatusPatch(local, PlaceholderStatus(local, "OffloadNotAllowed", "real nodes only", metav1.NewTime(now.Add(time.Hour))))
	if patch != nil || err != nil {
		t.Errorf("the same call an hour later gives a patch: %s, %v", patch, err)
	}
}
