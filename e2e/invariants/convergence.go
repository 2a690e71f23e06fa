package invariants

import (
	"fmt"
	"slices"
	"time"
)

// State is a stage of a pod's life. Only Settled may last.
type State string

// Values of State.
const (
	Settled     State = "settled" // Ready, finished or gone
	Terminating State = "terminating"
	Moving      State = "moving" // taken from its ReplicaSet
	Gated       State = "gated"
	Unbound     State = "unbound"
	WithoutTwin State = "bound without a twin"
	NotReady    State = "not Ready"
	Unfinished  State = "unfinished" // a Job's pod that runs
)

// StateOf returns the current state of a pod at home.
func (h *History) StateOf(pod *Pod) State {
	switch {
	case !pod.Exists():
		return Settled
	case isTerminating(pod.Pod):
		return Terminating
	case isMoving(pod.Pod):
		return Moving
	case hasFinished(pod.Pod):
		return Settled
	case len(pod.Spec.SchedulingGates) > 0:
		return Gated
	case pod.Spec.NodeName == "":
		return Unbound
	case isOffloaded(pod.Pod) && !slices.ContainsFunc(h.TwinsOf(pod), (*Pod).Exists):
		return WithoutTwin
	case !isServing(pod.Pod):
		return NotReady
	case controllerKind(pod.Pod) == "Job":
		return Unfinished
	default:
		return Settled
	}
}

// CheckConverged returns the breaches of what must hold eventually: each pod is settled, each workload has its replicas,
// and each twin has its pod. The caller first ends all faults, and gives every place capacity.
func (h *History) CheckConverged() []Violation {
	var violations []Violation
	var owned []*Pod
	for _, pod := range h.Pods {
		if state := h.StateOf(pod); state != Settled {
			violations = append(violations, Violation{Class: "a pod stays " + string(state), Message: pod.key(), Pod: pod})
		}
		if pod.Exists() {
			owned = append(owned, h.TwinsOf(pod)...)
		}
	}

	for _, twin := range h.Twins {
		if twin.Exists() && (isTerminating(twin.Pod) || !slices.Contains(owned, twin)) {
			violations = append(violations, Violation{Class: "a twin is left", Message: twin.key() + " in " + twin.Cluster, Pod: twin})
		}
	}

	for _, w := range h.Workloads {
		violations = append(violations, h.checkReplicas(w)...)
	}
	return violations
}

func (h *History) checkReplicas(w Workload) []Violation {
	if !w.Until.IsZero() {
		return nil
	}

	serving := 0
	for _, pod := range h.Pods {
		if !pod.Exists() || !w.selects(pod) {
			continue
		}
		if h.StateOf(pod) != Settled {
			return nil // that pod is reported, and explains the count
		}

		if isServing(pod.Pod) {
			serving++
		}
	}

	if serving == w.Replicas {
		return nil
	}
	message := fmt.Sprintf("%s %s/%s has %d Ready pods, and wants %d", w.Kind, w.Namespace, w.Name, serving, w.Replicas)
	return []Violation{{Class: "wrong number of pods", Message: message}}
}

// LastProgress returns when a pod at home was last created, became Ready or disappeared.
func (h *History) LastProgress() time.Time {
	times := []time.Time{{}}
	for _, pod := range h.Pods {
		times = append(times, pod.Versions[0].From, pod.firstTime(isServing), pod.goneAt())
	}
	return slices.MaxFunc(times, time.Time.Compare)
}
