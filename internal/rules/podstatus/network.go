package podstatus

import corev1 "k8s.io/api/core/v1"

// ReasonNetworkUnavailable is the reason of the Ready condition of a pod whose twin runs, but has no path to home.
const ReasonNetworkUnavailable = "NetworkUnavailable"

// LacksNetwork reports whether a pod that is not terminating is not Ready because its twin has no path to home. Such a pod
// does not count as available. It has not failed either, so its readiness is no reason to remove it.
func LacksNetwork(pod *corev1.Pod) bool {
	ready := Condition(pod, corev1.PodReady)
	return pod.DeletionTimestamp == nil && ready != nil && ready.Status != corev1.ConditionTrue && ready.Reason == ReasonNetworkUnavailable
}
