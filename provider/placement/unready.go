package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// startsFor is how long a pod may take to get Ready before anybody is told why it is not.
	startsFor = 10 * time.Second
	// whyMost is how much of a reason is told: nodes put whole answers of registries into it.
	whyMost = 300
)

// WhyNotReady is what keeps a pod from being Ready, in the words of its node, its peer or the scheduler; empty: nothing that has a name yet.
func WhyNotReady(pod *corev1.Pod) string {
	if pod.DeletionTimestamp != nil || Ready(pod) {
		return ""
	}
	for _, c := range pod.Status.Conditions {
		unscheduled := c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable
		if c.Status == corev1.ConditionFalse && (unscheduled || c.Type == v1alpha1.PodConditionOffloaded) {
			return reasonWords(c.Reason, c.Message)
		}
	}
	for _, status := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		switch waiting, ended := status.State.Waiting, status.LastTerminationState.Terminated; {
		case waiting != nil && waiting.Reason != "" && waiting.Reason != "ContainerCreating" && waiting.Reason != "PodInitializing":
			return reasonWords(waiting.Reason, waiting.Message)
		case !status.Ready && ended != nil:
			return fmt.Sprintf("%s has ended %d times, last with code %d %s", status.Name, status.RestartCount, ended.ExitCode, strings.TrimSpace(ended.Message))
		case !status.Ready && status.State.Running != nil:
			return fmt.Sprintf("%s runs and is not ready yet", status.Name)
		}
	}
	return ""
}

func reasonWords(reason, message string) string {
	words := []rune(strings.TrimSuffix(reason+": "+message, ": "))
	if len(words) > whyMost {
		words = append(words[:whyMost], '…')
	}
	return string(words)
}

// WhyLate says why a pod of a workload does not get Ready at a place, if one has not for a while; of several, the first by name speaks for all.
// A cache that drops the states of containers keeps that sentence in status.message.
func WhyLate(w Workload, place string, now time.Time) string {
	var first *corev1.Pod
	for _, m := range w.Members {
		late := m.Place == place && !Ended(m.Pod) && !Released(m.Pod) && !Gated(m.Pod) && !Ready(m.Pod) &&
			now.Sub(unreadySince(m.Pod)) >= startsFor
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
	why = cmp.Or(why, "nothing is known of it yet")
	return fmt.Sprintf("pod %s is not Ready: %s", first.Name, why)
}

// unreadySince is since when a pod that is not Ready is not.
func unreadySince(pod *corev1.Pod) time.Time {
	for _, cond := range pod.Status.Conditions {
		if cond.Type == corev1.PodReady && cond.LastTransitionTime.After(pod.CreationTimestamp.Time) {
			return cond.LastTransitionTime.Time
		}
	}
	return pod.CreationTimestamp.Time
}

// boundSince is since when a pod has had a node; the zero time when it does not say.
func boundSince(pod *corev1.Pod) time.Time {
	for _, cond := range pod.Status.Conditions {
		if cond.Type == corev1.PodScheduled && cond.Status == corev1.ConditionTrue {
			return cond.LastTransitionTime.Time
		}
	}
	return time.Time{}
}
