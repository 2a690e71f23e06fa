// Package podstatus has the predicates on a pod's status that several controllers and the CLI share.
package podstatus

import corev1 "k8s.io/api/core/v1"

// IsTerminal reports whether the pod's phase is Succeeded or Failed. A pod that is being deleted is not terminal until
// its containers have stopped.
func IsTerminal(pod *corev1.Pod) bool {
	return IsTerminalPhase(pod.Status.Phase)
}

// IsTerminalPhase reports whether the phase is Succeeded or Failed.
func IsTerminalPhase(phase corev1.PodPhase) bool {
	return phase == corev1.PodSucceeded || phase == corev1.PodFailed
}

// Condition returns the pod's condition of a type, or nil. The result points into the pod.
func Condition(pod *corev1.Pod, conditionType corev1.PodConditionType) *corev1.PodCondition {
	for i := range pod.Status.Conditions {
		if pod.Status.Conditions[i].Type == conditionType {
			return &pod.Status.Conditions[i]
		}
	}
	return nil
}

// IsReady reports whether the pod's Ready condition is True. It can stay so while the pod terminates.
func IsReady(pod *corev1.Pod) bool {
	ready := Condition(pod, corev1.PodReady)
	return ready != nil && ready.Status == corev1.ConditionTrue
}
