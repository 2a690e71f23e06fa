package migration

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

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
func (a *stateMachine) inStep(detail string) statusText { return prefixed(a.stepLabel(), detail) }

func (a *stateMachine) setText(text statusText) {
	a.status.Message = text.message
	a.status.Detail = text.detail
}

func (a *stateMachine) completedMessage() string {
	return "the selected workloads have moved to " + a.status.To
}

// reportCompleted sets the message of a completed Migration, which says where new pods go.
func (a *stateMachine) reportCompleted() {
	message := a.completedMessage()
	if slices.Contains(a.status.Unpeered, a.spec.To.Peer) {
		message += ", with which this cluster is no longer peered: new pods go where their OffloadPolicy says"
	} else if why := podRestriction(a.view.Residency, &corev1.PodSpec{}, placeOf(a.spec.To)); why != "" {
		message += "; new pods go where their OffloadPolicy says, or stay at home, because " + why
	}
	a.setText(plain(message + a.leftBehindSuffix()))
}

// reportRolledBack sets the message of a Migration that has rolled back.
func (a *stateMachine) reportRolledBack() {
	if c := meta.FindStatusCondition(a.status.Conditions, v1alpha1.ConditionCompleted); c != nil {
		a.setText(prefixed("rolled back", c.Message+a.rolledBackSuffix()))
	}
}

// blockedSuffix returns a message suffix that explains why pods are not moving, or "".
func (a *stateMachine) blockedSuffix() string {
	if why := a.combinedTransferStep().message; why != "" {
		return "; " + why
	}
	if a.view.Stays != "" {
		return "; " + a.view.Stays
	}
	if a.view.Budget {
		return "; a PodDisruptionBudget allows no more evictions now"
	}

	for _, w := range a.view.Workloads {
		if w.Refused != "" {
			return fmt.Sprintf("; cannot create a pod for %s: %s", w.Name, w.Refused)
		}
	}

	for _, mw := range a.status.Workloads {
		place := placeOf(a.spec.To)
		if a.status.Phase == v1alpha1.MigrationRollingBack {
			place = mw.From
		}
		w, _ := a.findWorkload(mw.WorkloadName)
		if why := cmp.Or(a.pinnedMessage(w, place), placement.WhyWorkloadNotReady(w, place, a.now)); why != "" {
			return "; " + why
		}
	}

	return ""
}

// stepLabel formats the step as "step 2 of 3 (50%)".
func (a *stateMachine) stepLabel() string {
	return fmt.Sprintf("step %d of %d (%d%%)", a.status.Step, len(Steps(a.spec)), a.status.Share)
}

// rolloutSuffix returns a message suffix if a rolling update keeps pods from moving, or "".
func (a *stateMachine) rolloutSuffix() string {
	for _, mw := range a.status.Workloads {
		w, _ := a.findWorkload(mw.WorkloadName)
		versions := map[string]bool{}
		for _, m := range w.Members {
			if !placement.IsInactive(m.Pod) && !placement.Released(m.Pod) {
				versions[version(m.Pod)] = true
			}
		}

		if w.Kind != string(v1alpha1.WorkloadStatefulSet) && len(versions) > 1 {
			return "; a rolling update of " + kindAndName(mw.WorkloadName) + " is in progress, and its Ready pods stay until it finishes"
		}
	}

	return ""
}

// progressMessage formats the progress of the step: "3 of 5 pods are Ready in west, 10 of 10 in total". The total
// includes released pods that are Ready.
func (a *stateMachine) progressMessage() string {
	var moved, want, ready, all int32
	for _, mw := range a.status.Workloads {
		if w, ok := a.findWorkload(mw.WorkloadName); ok {
			n := Count(w.Replicas, a.status.Share)
			at, total := countReady(w, placeOf(a.spec.To))
			total += countReleasedReady(w)
			moved = moved + min(at, n)
			want = want + n
			ready = ready + min(total, w.Replicas)
			all = all + w.Replicas
		} else { // the Migration has just started
			n := Count(mw.Replicas, a.status.Share)
			moved = moved + min(mw.Moved, n)
			want = want + n
			ready = ready + mw.Replicas
			all = all + mw.Replicas
		}
	}

	return fmt.Sprintf("%d of %d pods are Ready %s, %d of %d in total", moved, want, locative(placeOf(a.spec.To)), ready, all)
}
