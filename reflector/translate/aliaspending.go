package translate

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// awaitsAlias reports whether the twin has started in a CIDR that has no alias yet, as on the first node of a subnet.
func awaitsAlias(local, twin *corev1.Pod, env Env) bool {
	starts := local.Status.Phase == corev1.PodPending && twin.Status.Phase == corev1.PodRunning
	return env.HasAliases && starts && twin.Status.PodIP != "" && mapIP(twin.Status.PodIP, env) == ""
}

// holdForAlias keeps a status Pending and not Ready, because clients expect a Running pod to have its IP, and a rollout
// would count a pod that no Service reaches. The container statuses stay, because they record that the pod has run.
func holdForAlias(s *corev1.PodStatus, twin *corev1.Pod) {
	s.Phase = corev1.PodPending
	s.PodIP = ""
	s.PodIPs = nil

	i := slices.IndexFunc(s.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady })
	if i < 0 {
		return
	}

	ready := &s.Conditions[i]
	ready.Status = corev1.ConditionFalse
	ready.Reason = v1alpha1.ReasonAliasPending
	ready.Message = fmt.Sprintf("the pod's IP in the peer, %.45s, has no alias yet. If this persists, run spillway status, "+
		"and check the peer's network.podRanges", twin.Status.PodIP)
}
