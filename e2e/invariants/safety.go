package invariants

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// watchSkew is how far two watches may disagree about the time of an event.
const watchSkew = time.Second

// CheckSafety returns the breaches of what must hold at all times, also during faults:
//
//   - Spillway removes no serving pod that its workload's budget or availability needs.
//   - A StatefulSet's pod does not run twice.
//   - A pod whose twin has succeeded does not fail, disappear or run again.
//   - A running pod keeps its podIP.
func (h *History) CheckSafety() []Violation {
	var violations []Violation
	for _, pod := range h.Pods {
		violations = slices.Concat(violations, h.checkAvailability(pod), h.checkRunsOnce(pod), h.checkResult(pod), h.checkKeepsIP(pod))
	}
	return violations
}

// CheckUntouched returns Spillway's writes to a namespace that never opted in, and its pods on virtual nodes.
func (h *History) CheckUntouched(namespace string) []Violation {
	var violations []Violation
	for _, w := range h.Writes {
		if w.Namespace == namespace && w.isBySpillway() {
			message := fmt.Sprintf("%s of %s %s/%s", w, w.Resource, namespace, w.Name)
			violations = append(violations, Violation{Class: "written without opting in", Message: message})
		}
	}

	for _, pod := range h.Pods {
		if pod.Namespace == namespace && isOffloaded(pod.Pod) {
			violations = append(violations, Violation{Class: "offloaded without opting in", Message: pod.key(), Pod: pod})
		}
	}
	return violations
}

// run is the time in which the containers of a pod or twin ran.
type run struct {
	Period
	pod *Pod
}

// runs returns where and when a pod really ran: the status of an offloaded pod is only a copy.
func (h *History) runs(pod *Pod) []run {
	instances := []*Pod{pod}
	if isOffloaded(pod.Pod) {
		instances = h.TwinsOf(pod)
	}

	var runs []run
	for _, p := range instances {
		if started := p.firstTime(isRunning); !started.IsZero() {
			ended := cmp.Or(p.firstTime(hasFinished), p.goneAt(), h.Now)
			runs = append(runs, run{Period{From: started, Until: ended}, p})
		}
	}
	return runs
}

// checkRunsOnce requires that no pod of the same name starts while a StatefulSet's pod runs. A Waiver must cover
// the moment at which the name becomes free, however long the pod was terminating before.
func (h *History) checkRunsOnce(pod *Pod) []Violation {
	if controllerKind(pod.Pod) != "StatefulSet" || h.isWaivedAt(pod, pod.goneAt()) {
		return nil
	}

	var namesakes []run
	for _, other := range h.Pods {
		if other.key() == pod.key() {
			namesakes = append(namesakes, h.runs(other)...)
		}
	}

	for _, first := range h.runs(pod) {
		for _, second := range namesakes {
			if second.From.After(first.From) && first.contains(second.From.Add(watchSkew)) {
				message := fmt.Sprintf("%s started in %s while it ran in %s", pod.key(), second.pod.Cluster, first.pod.Cluster)
				return []Violation{{Class: "a StatefulSet's pod ran twice", Message: message, Pod: pod}}
			}
		}
	}
	return nil
}

// checkResult requires that the success of a twin reaches its pod.
func (h *History) checkResult(pod *Pod) []Violation {
	twins := h.TwinsOf(pod)
	succeeded := slices.IndexFunc(twins, func(twin *Pod) bool { return hasSucceeded(twin.Pod) })
	if succeeded < 0 || controllerKind(pod.Pod) != "Job" || h.isWaived(pod) || h.wasCanceled(pod) {
		return nil
	}

	var outcome string
	switch {
	case succeeded < len(twins)-1:
		outcome = "got another twin"
	case hasSucceeded(pod.Pod):
		return nil
	case hasFinished(pod.Pod):
		outcome = "failed"
	case !pod.Exists():
		outcome = "was deleted"
	default: // the result may still arrive
		return nil
	}

	message := fmt.Sprintf("%s %s after its twin had succeeded", pod.key(), outcome)
	return []Violation{{Class: "a Job's result was lost", Message: message, Pod: pod}}
}

// wasCanceled reports whether an unfinished pod was removed for another reason than the loss of its twin. A Job counts
// that as a failure on one cluster too.
func (h *History) wasCanceled(pod *Pod) bool {
	removed := pod.removedAt()
	finished := pod.firstTime(hasFinished)
	if removed.IsZero() || (!finished.IsZero() && finished.Before(removed)) {
		return false
	}

	request, found := h.removal(pod)
	mirrored := found && request.isBySpillway() && request.Verb == "delete" && h.lostTwinBefore(pod, request.At)
	return !mirrored
}
