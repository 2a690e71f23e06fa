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
