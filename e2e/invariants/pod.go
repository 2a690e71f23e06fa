package invariants

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TimeFormat is the format of the times in a pod's history.
const TimeFormat = "15:04:05.000"

func isTerminating(pod *corev1.Pod) bool { return pod.DeletionTimestamp != nil }
func isRunning(pod *corev1.Pod) bool     { return pod.Status.Phase == corev1.PodRunning }
func hasSucceeded(pod *corev1.Pod) bool  { return pod.Status.Phase == corev1.PodSucceeded }
func hasFinished(pod *corev1.Pod) bool {
	return hasSucceeded(pod) || pod.Status.Phase == corev1.PodFailed
}
func isMoving(pod *corev1.Pod) bool { return metav1.HasLabel(pod.ObjectMeta, v1alpha1.LabelMoving) }

// isOffloaded recognizes virtual nodes by their default names.
func isOffloaded(pod *corev1.Pod) bool { return strings.HasPrefix(pod.Spec.NodeName, "spillway-") }

func isServing(pod *corev1.Pod) bool {
	return !isTerminating(pod) && slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

func controllerKind(pod *corev1.Pod) string {
	if owner := metav1.GetControllerOf(pod); owner != nil {
		return owner.Kind
	}
	return ""
}

// Describe formats the history of a pod, of the other pods with its name, and of their twins, with one line for each
// change and each removal. The pod may be nil.
func (h *History) Describe(pod *Pod) string {
	if pod == nil {
		return ""
	}

	related := []*Pod{pod}
	for _, other := range h.Pods {
		if other.key() != pod.key() && !slices.Contains(h.TwinsOf(other), pod) {
			continue
		}
		related = append(related, other)
		related = append(related, h.TwinsOf(other)...)
	}

	var lines []string
	for _, p := range related {
		lines = append(lines, h.describeChanges(p)...)
	}

	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n")
}

func (h *History) describeChanges(pod *Pod) []string {
	var lines []string
	add := func(at time.Time, text string) {
		lines = append(lines, fmt.Sprintf("%s %-5s %s (%.4s) %s", at.Format(TimeFormat), pod.Cluster, pod.Name, pod.UID, text))
	}

	previous := ""
	for _, v := range pod.Versions {
		text := summarize(v.Pod)
		if text != previous {
			add(v.From, text)
		}
		previous = text
	}

	if w, found := h.removal(pod); found {
		add(w.At, w.String())
	}
	if !pod.Exists() {
		add(pod.goneAt(), "gone")
	}
	return lines
}

// describeWorkload formats the pods that a workload had at a time, with one line for each.
func (h *History) describeWorkload(workload Workload, at time.Time) string {
	var text strings.Builder
	for _, pod := range h.Pods {
		for _, v := range pod.Versions {
			if v.contains(at) && workload.selects(pod) {
				fmt.Fprintf(&text, "\n  %s since %s: %s", pod.Name, v.From.Format(TimeFormat), summarize(v.Pod))
			}
		}
	}
	return text.String()
}

func summarize(pod *corev1.Pod) string {
	facts := []string{string(pod.Status.Phase) + " on " + cmp.Or(pod.Spec.NodeName, "no node")}
	if isServing(pod) {
		facts = append(facts, "Ready")
	}
	if isMoving(pod) {
		facts = append(facts, "moving")
	}
	if isTerminating(pod) {
		facts = append(facts, "terminating")
	}

	if pod.Spec.NodeName == "" {
		facts = append(facts, fmt.Sprintf("policy %q, placement %q",
			pod.Annotations[v1alpha1.AnnotationPolicy], pod.Annotations[v1alpha1.AnnotationPlacement]))
	}

	for _, c := range pod.Status.Conditions {
		if c.Reason != "" {
			facts = append(facts, strings.TrimSpace(fmt.Sprintf("%s=%s %s %.160s", c.Type, c.Status, c.Reason, c.Message)))
		}
	}
	return strings.Join(facts, ", ")
}
