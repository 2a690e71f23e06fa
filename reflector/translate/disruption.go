package translate

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

// DeletionCause returns the DisruptionTarget condition for a pod whose twin the provider deletes: the twin's own, or
// one with ReasonDeletionByProvider. LastTransitionTime is left for StatusWithCondition to set.
func DeletionCause(twin *corev1.Pod, localNamespace string) corev1.PodCondition {
	cause := corev1.PodCondition{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: ReasonDeletionByProvider,
		Message: "it was deleted at the provider",
	}
	if c := podstatus.Condition(twin, corev1.DisruptionTarget); c != nil && c.Status == corev1.ConditionTrue {
		cause.Reason = cmp.Or(truncateMessage(c.Reason), cause.Reason)
		cause.Message = cmp.Or(LocalizeMessage(c.Message, twin.Namespace, localNamespace), cause.Message)
	}
	return cause
}

// StatusWithCondition returns the status of local with the condition c, whose LastTransitionTime is set to now. An
// existing condition with the same type and status is kept instead. The result shares memory with local.
func StatusWithCondition(local *corev1.Pod, c corev1.PodCondition, now metav1.Time) corev1.PodStatus {
	s := local.Status
	if old := Condition(s.Conditions, c.Type); old == nil || old.Status != c.Status {
		c.LastTransitionTime = now.Rfc3339Copy()
		c.ObservedGeneration = conditionGeneration(local, c.Type, 0, 0)
		s.Conditions = setCondition(slices.Clone(s.Conditions), c)
	}
	return s
}
