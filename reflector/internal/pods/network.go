package pods

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// networkOutage returns why a twin has no path to home, or "" if no reason is known.
func networkOutage(peer string, state *core.State, twin *corev1.Pod) string {
	if state.TunnelLost {
		return "the tunnel to " + peer + " is down"
	}
	if port, isolated := state.IsolatedNodes[twin.Spec.NodeName]; isolated {
		return fmt.Sprintf("its node %s in %s cannot reach a gateway on %s", twin.Spec.NodeName, peer, port)
	}
	return ""
}

// usesNetwork reports whether a pod runs, or waits for an init container that has started. Such a container often waits
// for a Service at home.
func usesNetwork(status *corev1.PodStatus) bool {
	isUnfinished := func(c corev1.ContainerStatus) bool { return c.ContainerID != "" && !c.Ready }
	initializes := status.Phase == corev1.PodPending && slices.ContainsFunc(status.InitContainerStatuses, isUnfinished)
	return initializes || status.Phase == corev1.PodRunning
}

// applyNetworkOutage changes the Ready condition in status, the result of translate.PodStatus for a pod that is not
// terminal. A twin that is not Ready itself gets the reason too, because its probes may fail for lack of a network.
func applyNetworkOutage(status *corev1.PodStatus, local *corev1.Pod, env planEnv) {
	ready := translate.Condition(status.Conditions, corev1.PodReady)
	if ready == nil || !usesNetwork(status) || ready.Reason == v1alpha1.ReasonNodeDeleted {
		return
	}

	lacksNetwork := env.networkOutage != ""
	if lacksNetwork {
		ready.Status = corev1.ConditionFalse
		ready.Reason = podstatus.ReasonNetworkUnavailable
		ready.Message = env.networkOutage
	}

	// minReadySeconds, and the timeouts for pods that are not Ready, must count from the end of an outage. So that time
	// stays until the twin has a later transition.
	before := podstatus.Condition(local, corev1.PodReady)
	switch {
	case lacksNetwork != podstatus.LacksNetwork(local):
		ready.LastTransitionTime = metav1.NewTime(env.apiNow()).Rfc3339Copy()
	case before == nil || before.Status != ready.Status:
	case lacksNetwork || ready.LastTransitionTime.Before(&before.LastTransitionTime):
		ready.LastTransitionTime = before.LastTransitionTime
	}
}
