package translate

import (
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// askHomeWhetherReady gives a new twin a readiness gate in place of its pod's, whose conditions are at home. Without one, Services of the provider
// would lead to a pod that home has taken out of its own.
func askHomeWhetherReady(twin, local *corev1.Pod, env Env) {
	if env.Terms.Readiness && len(local.Spec.ReadinessGates) > 0 {
		twin.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: v1alpha1.ConditionReadyAtHome}}
		twin.Annotations[v1alpha1.AnnotationReadyAtHome] = readyAtHome(local)
	}
}

// asksHome says whether a twin has that gate.
func asksHome(twin *corev1.Pod) bool {
	return slices.ContainsFunc(twin.Spec.ReadinessGates, func(g corev1.PodReadinessGate) bool { return g.ConditionType == v1alpha1.ConditionReadyAtHome })
}

// readyAtHome is what home's gates say together.
func readyAtHome(local *corev1.Pod) string {
	closed := slices.ContainsFunc(local.Spec.ReadinessGates, func(g corev1.PodReadinessGate) bool {
		c := Condition(local.Status.Conditions, g.ConditionType)
		return c == nil || c.Status != corev1.ConditionTrue
	})
	return strconv.FormatBool(!closed)
}

// gatesNotReady is the reason of a kubelet for a pod that only its gates keep from being ready. Whoever else says that it is not, as of a node that
// does not answer, leaves another one, or the last.
const gatesNotReady = "ReadinessGatesNotReady"

// beforeGates returns the Ready condition that a twin would have without its gate, which only repeats what home says.
func beforeGates(twin *corev1.Pod, ready corev1.PodCondition) corev1.PodCondition {
	containers := Condition(twin.Status.Conditions, corev1.ContainersReady)
	if !asksHome(twin) || containers == nil || ready.Reason != gatesNotReady {
		return ready
	}
	ready.Status, ready.Reason, ready.Message = containers.Status, containers.Reason, containers.Message
	ready.LastTransitionTime = containers.LastTransitionTime
	return ready
}
