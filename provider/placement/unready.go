package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// startupGrace is how long a pod may be not Ready before the reason is reported.
	startupGrace = 10 * time.Second
	// maxReasonLength limits a reported reason, in runes. Kubelets include whole registry responses in their messages.
	maxReasonLength = 300
)

// WhyNotReady returns why a pod is not Ready, as reported by its kubelet, its peer or the scheduler. It returns "" if
// no reason is known yet.
func WhyNotReady(pod *corev1.Pod) string {
	if pod.DeletionTimestamp != nil || Ready(pod) {
		return ""
	}

	if podstatus.LacksNetwork(pod) {
		return formatReason(podstatus.ReasonNetworkUnavailable, podstatus.Condition(pod, corev1.PodReady).Message)
	}

	for _, c := range pod.Status.Conditions {
		unscheduled := c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable
		if c.Status == corev1.ConditionFalse && (unscheduled || c.Type == v1alpha1.PodConditionOffloaded) {
			if c.Reason == v1alpha1.ReasonTwinCannotStart {
				return formatReason(c.Message, "") // it begins with the reason of the kubelet
			}
			return formatReason(c.Reason, c.Message)
		}
	}

	for _, status := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		waiting := status.State.Waiting
		terminated := status.LastTerminationState.Terminated
		switch {
		case waiting != nil && waiting.Reason != "" && waiting.Reason != "ContainerCreating" && waiting.Reason != "PodInitializing":
			return formatReason(waiting.Reason, waiting.Message)
		case !status.Ready && terminated != nil:
			return fmt.Sprintf("container %s has restarted %d times, last exit code %d %s", status.Name,
				status.RestartCount, terminated.ExitCode, strings.TrimSpace(terminated.Message))
		case !status.Ready && status.State.Running != nil:
			return fmt.Sprintf("container %s is running but not ready", status.Name)
		}
	}

	return ""
}

func formatReason(reason, message string) string {
	text := []rune(strings.TrimSuffix(reason+": "+message, ": "))
	if len(text) > maxReasonLength {
		text = append(text[:maxReasonLength], '…')
	}
	return string(text)
}

// WhyWorkloadNotReady explains why a pod of a workload at a place has been not Ready for startupGrace, or returns "".
// Of several such pods, it reports the first by name. A cache that drops container statuses must store the result of
// WhyNotReady in status.message.
func WhyWorkloadNotReady(w Workload, place string, now time.Time) string {
	var first *corev1.Pod
	for _, m := range w.Members {
		late := m.Place == place && !IsInactive(m.Pod) && !Released(m.Pod) && !Gated(m.Pod) && !Ready(m.Pod) &&
			now.Sub(unreadySince(m.Pod)) >= startupGrace
		if late && (first == nil || m.Name < first.Name) {
			first = m.Pod
		}
	}

	if first == nil {
		return ""
	}

	why := first.Status.Message
	if why == "" {
		why = WhyNotReady(first)
	}

	why = cmp.Or(why, "no reason is reported yet")
	return fmt.Sprintf("pod %s is not Ready: %s", first.Name, why)
}

// unreadySince returns when a pod that is not Ready entered that state.
func unreadySince(pod *corev1.Pod) time.Time {
	cond := podstatus.Condition(pod, corev1.PodReady)
	if cond != nil && cond.LastTransitionTime.After(pod.CreationTimestamp.Time) {
		return cond.LastTransitionTime.Time
	}
	return pod.CreationTimestamp.Time
}

// boundSince returns when a pod was bound, or the zero time if that is unknown.
func boundSince(pod *corev1.Pod) time.Time {
	cond := podstatus.Condition(pod, corev1.PodScheduled)
	if cond != nil && cond.Status == corev1.ConditionTrue {
		return cond.LastTransitionTime.Time
	}
	return time.Time{}
}
