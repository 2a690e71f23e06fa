package translate

import (
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// addReadyAtHomeGate gives a new twin one readiness gate that stands for all of the pod's gates, whose conditions are
// set at home. Without it, Services in the provider would route to a pod that is not ready at home.
func addReadyAtHomeGate(twin, local *corev1.Pod, env Env) {
	if env.Terms.Readiness && len(local.Spec.ReadinessGates) > 0 {
		twin.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: v1alpha1.ConditionReadyAtHome}}
		twin.Annotations[v1alpha1.AnnotationReadyAtHome] = readyAtHome(local)
	}
}

func hasReadyAtHomeGate(twin *corev1.Pod) bool {
	return slices.ContainsFunc(twin.Spec.ReadinessGates,
		func(g corev1.PodReadinessGate) bool { return g.ConditionType == v1alpha1.ConditionReadyAtHome })
}

// readyAtHome returns "true" if all readiness gates of local are satisfied, and "false" otherwise.
func readyAtHome(local *corev1.Pod) string {
	blocked := slices.ContainsFunc(local.Spec.ReadinessGates, func(g corev1.PodReadinessGate) bool {
		c := podstatus.Condition(local, g.ConditionType)
		return c == nil || c.Status != corev1.ConditionTrue
	})
	return strconv.FormatBool(!blocked)
}

// reasonReadinessGatesNotReady is the kubelet's reason for a pod that is unready only because of its gates. Other
// writers, such as the node lifecycle controller, set a different reason or keep the previous one.
const reasonReadinessGatesNotReady = "ReadinessGatesNotReady"

// readyIgnoringGate returns the Ready condition that a twin would have without its gate, which only mirrors the gates
// at home.
func readyIgnoringGate(twin *corev1.Pod, ready corev1.PodCondition) corev1.PodCondition {
	containers := podstatus.Condition(twin, corev1.ContainersReady)
	if !hasReadyAtHomeGate(twin) || containers == nil || ready.Reason != reasonReadinessGatesNotReady {
		return ready
	}
	ready.Status = containers.Status
	ready.Reason = containers.Reason
	ready.Message = containers.Message
	ready.LastTransitionTime = containers.LastTransitionTime
	return ready
}
