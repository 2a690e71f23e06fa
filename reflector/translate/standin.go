package translate

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// StandIn returns the status of a local pod for which nothing runs, and for which nobody is to wait: Running and Ready, so that its
// controller goes on, without an address, so that no Service leads to it, and with ConditionOffloaded False for the reason (CamelCase) and
// with the message. The same words again give the same status, whatever now is. The result shares memory with local.
func StandIn(local *corev1.Pod, reason, message string, now metav1.Time) corev1.PodStatus {
	now = now.Rfc3339Copy()
	s := local.Status
	s.ObservedGeneration = local.Generation
	s.Phase, s.Reason, s.Message = corev1.PodRunning, "", ""
	if s.StartTime == nil {
		s.StartTime = &now
	}
	s.Conditions = slices.Clone(s.Conditions)
	for _, kind := range [...]corev1.PodConditionType{corev1.PodInitialized, corev1.ContainersReady, corev1.PodReady} {
		s.Conditions = lasting(s.Conditions, corev1.PodCondition{Type: kind, Status: corev1.ConditionTrue, LastTransitionTime: now})
	}
	s.Conditions = lasting(s.Conditions, corev1.PodCondition{
		Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse, Reason: reason, Message: message, LastTransitionTime: now,
	})
	return s
}

// lasting is setCondition, but one that only says the same again keeps its time. list is changed in place.
func lasting(list []corev1.PodCondition, c corev1.PodCondition) []corev1.PodCondition {
	if old := Condition(list, c.Type); old != nil {
		c.ObservedGeneration = old.ObservedGeneration
		if old.Status == c.Status {
			c.LastTransitionTime = old.LastTransitionTime
		}
	}
	return setCondition(list, c)
}
