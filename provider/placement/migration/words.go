package migration

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// statusText holds status.message and status.detail.
type statusText struct {
	message string
	detail  string // message without the leading phase or step
}

func plain(detail string) statusText { return statusText{message: detail, detail: detail} }

func prefixed(prefix, detail string) statusText {
	return statusText{message: prefix + ": " + detail, detail: detail}
}

// inStep prefixes the message with the current step.
func (a *advance) inStep(detail string) statusText { return prefixed(a.stepWord(), detail) }

func (a *advance) setText(text statusText) { a.is.Message, a.is.Detail = text.message, text.detail }

func (a *advance) arrived() string { return "all has moved to " + a.is.To }

// remember says what a Migration that has completed still means.
func (a *advance) remember() {
	message := a.arrived()
	if slices.Contains(a.is.Unpeered, a.spec.To.Peer) {
		message += ", with which this cluster is no longer peered: new pods go where their OffloadPolicy says"
	} else if why := forbidsPod(a.seen.Residency, &corev1.PodSpec{}, placeOf(a.spec.To)); why != "" {
		message += "; new pods go where their OffloadPolicy says, or stay at home, because " + why
	}
	a.setText(plain(message))
}

// held says what keeps pods from going.
func (a *advance) held() string {
	if a.seen.Stays != "" {
		return "; " + a.seen.Stays
	}
	if a.seen.Budget {
		return "; a PodDisruptionBudget lets no more of them go now"
	}
	for _, w := range a.seen.Workloads {
		if w.Refused != "" {
			return fmt.Sprintf("; no pod can be made for %s: %s", w.Name, w.Refused)
		}
	}
	for _, mw := range a.is.Workloads {
		place := placeOf(a.spec.To)
		if a.is.Phase == v1alpha1.MigrationRollingBack {
			place = mw.From
		}
		w, _ := a.find(mw.WorkloadName)
		if why := placement.WhyLate(w, place, a.now); why != "" {
			return "; " + why
		}
	}
	return ""
}

// stepWord names the step: "step 2 of 3 (50%)".
func (a *advance) stepWord() string {
	return fmt.Sprintf("step %d of %d (%d%%)", a.is.Step, len(Steps(a.spec)), a.is.Share)
}

// rolling says that a rolling update holds pods where they are; empty when none does.
func (a *advance) rolling() string {
	for _, mw := range a.is.Workloads {
		w, _ := a.find(mw.WorkloadName)
		versions := map[string]bool{}
		for _, m := range w.Members {
			if !placement.Ended(m.Pod) && !placement.Released(m.Pod) {
				versions[version(m.Pod)] = true
			}
		}
		if w.Kind != string(v1alpha1.WorkloadStatefulSet) && len(versions) > 1 {
			return "; a rolling update of " + word(mw.WorkloadName) + " is under way, and its pods that are Ready stay until it has ended"
		}
	}
	return ""
}

// counts says how far the step is: "3 of 5 pods are Ready in west, 10 of 10 in all". In all, those count that were let go of and serve.
func (a *advance) counts() string {
	var there, want, ready, all int32
	for _, mw := range a.is.Workloads {
		if w, ok := a.find(mw.WorkloadName); ok {
			n := Count(w.Replicas, a.is.Share)
			at, total := count(w, placeOf(a.spec.To))
			total += serving(w)
			there, want, ready, all = there+min(at, n), want+n, ready+min(total, w.Replicas), all+w.Replicas
		} else { // it has just begun
			n := Count(mw.Replicas, a.is.Share)
			there, want, ready, all = there+min(mw.Moved, n), want+n, ready+mw.Replicas, all+mw.Replicas
		}
	}
	where := "in " + a.is.To
	if a.spec.To.Home {
		where = "at home"
	}
	return fmt.Sprintf("%d of %d pods are Ready %s, %d of %d in all", there, want, where, ready, all)
}
