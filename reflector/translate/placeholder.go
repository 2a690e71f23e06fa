package translate

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// PlaceholderStatus returns the status of a local pod that has no twin and must not block its controller. The pod is
// Running and Ready but gets no IP, so no Service routes to it. Its Offloaded condition is False with the given
// CamelCase reason and message. Repeating the call at a later time gives the same status. The result shares memory with
// local.
func PlaceholderStatus(local *corev1.Pod, reason, message string, now metav1.Time) corev1.PodStatus {
	now = now.Rfc3339Copy()
	s := local.Status
	s.ObservedGeneration = local.Generation
	s.Phase = corev1.PodRunning
	s.Reason = ""
	s.Message = ""
	if s.StartTime == nil {
		s.StartTime = &now
	}

	s.Conditions = slices.Clone(s.Conditions)
	for _, kind := range [...]corev1.PodConditionType{corev1.PodInitialized, corev1.ContainersReady, corev1.PodReady} {
		s.Conditions = updateCondition(s.Conditions, corev1.PodCondition{Type: kind, Status: corev1.ConditionTrue, LastTransitionTime: now})
	}

	s.Conditions = updateCondition(s.Conditions, corev1.PodCondition{
		Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse, Reason: reason, Message: message, LastTransitionTime: now,
	})
	return s
}

// updateCondition is like setCondition, but keeps the observedGeneration, and keeps the transition time if the status
// is unchanged. It modifies list in place.
func updateCondition(list []corev1.PodCondition, c corev1.PodCondition) []corev1.PodCondition {
	if old := Condition(list, c.Type); old != nil {
		c.ObservedGeneration = old.ObservedGeneration
		if old.Status == c.Status {
			c.LastTransitionTime = old.LastTransitionTime
		}
	}
	return setCondition(list, c)
}
