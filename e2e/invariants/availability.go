package invariants

import (
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/intstr"
)

// cacheLag is how long a controller may act without knowing of another's change. The status of a PodDisruptionBudget
// lags in the same way. Spillway gets no such allowance for its own removals.
const cacheLag = 3 * time.Second

// checkAvailability requires that each serving pod that Spillway removes leaves its workload within its budget and
// its own maxUnavailable.
func (h *History) checkAvailability(pod *Pod) []Violation {
	request, disrupted := h.disruption(pod)
	if !disrupted {
		return nil
	}

	window := Period{From: request.At.Add(-cacheLag), Until: pod.removedAt()}
	workload, found := h.smallestWorkload(pod, window)
	if !found {
		return nil
	}

	serving := h.countServing(workload, window)
	limit := "budget"
	required := h.requiredByBudgets(pod, workload.Replicas, window)
	waived := slices.ContainsFunc(h.Waivers, func(w Waiver) bool { return h.covers(w, pod, pod.removedAt()) })

	if serving >= required && !waived {
		limit = "availability"
		required = workload.Replicas - workload.MaxUnavailable
	}
	if serving >= required {
		return nil
	}

	return []Violation{{
		Class: fmt.Sprintf("below its %s after %s", limit, request),
		Message: fmt.Sprintf("without %s, %s %s had %d of %d pods Ready, and needs %d; its pods:%s",
			pod.key(), workload.Kind, workload.Name, serving, workload.Replicas, required, h.describeWorkload(workload, window.Until)),
		Pod: pod,
	}}
}

// disruption returns the request with which Spillway chose to remove a serving pod.
func (h *History) disruption(pod *Pod) (Write, bool) {
	request, found := h.removal(pod)
	if !found || !request.isBySpillway() || h.isWaived(pod) {
		return Write{}, false
	}

	justBefore := pod.removedAt().Add(-time.Nanosecond)
	return request, pod.served(justBefore, justBefore) && !h.lostTwinBefore(pod, request.At)
}

// lostTwinBefore reports whether the pod's last twin was already removed at a time. Spillway then only mirrors that.
func (h *History) lostTwinBefore(pod *Pod, at time.Time) bool {
	twins := h.TwinsOf(pod)
	if len(twins) == 0 {
		return false
	}

	last := twins[len(twins)-1]
	removed := last.removedAt()
	if request, found := h.removal(last); found {
		removed = request.At
	}
	return !removed.IsZero() && removed.Before(at)
}

// smallestWorkload returns the version of the pod's workload with the fewest replicas in a window.
func (h *History) smallestWorkload(pod *Pod, window Period) (smallest Workload, found bool) {
	for _, w := range h.Workloads {
		if !w.selects(pod) || !w.overlaps(window.From, window.Until.Add(watchSkew)) {
			continue
		}

		if !found || w.Replicas < smallest.Replicas {
			smallest = w
			found = true
		}
	}
	return smallest, found
}

// countServing counts the pods that serve at the end of a window, and those that others stopped during it.
func (h *History) countServing(workload Workload, window Period) int {
	count := 0
	for _, pod := range h.Pods {
		if !workload.selects(pod) || !pod.served(window.From, window.Until) {
			continue
		}

		_, disrupted := h.disruption(pod)
		if !disrupted || pod.removedAt().After(window.Until) {
			count++
		}
	}
	return count
}

// requiredByBudgets returns how many Ready pods the budgets require that selected the pod throughout a window.
func (h *History) requiredByBudgets(pod *Pod, replicas int, window Period) int {
	required := 0
	for _, b := range h.Budgets {
		if !selects(b.Namespace, b.Spec.Selector, pod) || !b.contains(window.From) || !b.contains(window.Until.Add(watchSkew)) {
			continue
		}

		required = max(required, scaled(b.Spec.MinAvailable, replicas, true))
		if b.Spec.MaxUnavailable != nil {
			required = max(required, replicas-scaled(b.Spec.MaxUnavailable, replicas, true))
		}
	}
	return min(required, replicas) // no budget holds a scale-down
}

// scaled resolves a number or percentage that the API server has validated. It returns 0 for nil.
func scaled(value *intstr.IntOrString, total int, roundUp bool) int {
	n, _ := intstr.GetScaledValueFromIntOrPercent(value, total, roundUp)
	return n
}
