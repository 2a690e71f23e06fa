package migration

import (
	"cmp"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// findWorkload returns an observed workload. The second result is false if it is missing or a CronJob, whose pods are
// not moved.
func (a *stateMachine) findWorkload(name v1alpha1.WorkloadName) (placement.Workload, bool) {
	for _, w := range a.view.Workloads {
		if w.Kind == string(name.Kind) && w.Name == name.Name {
			return w, name.Kind != v1alpha1.WorkloadCronJob
		}
	}
	return placement.Workload{}, false
}

// updateCounts updates the replica and moved counts in the status. Both are zero for a deleted workload.
func (a *stateMachine) updateCounts() {
	for i := range a.status.Workloads {
		mw := &a.status.Workloads[i]
		mw.Replicas = 0
		mw.Moved = 0
		if w, ok := a.findWorkload(mw.WorkloadName); ok {
			atPlace, _ := countReady(w, placeOf(a.spec.To))
			mw.Replicas = w.Replicas
			mw.Moved = min(atPlace, w.Replicas)
		}
	}
	a.updateMovedTotal()
}

// moved returns how many pods are Ready at the destination.
func (a *stateMachine) moved() (n int32) {
	for _, mw := range a.status.Workloads {
		n += mw.Moved
	}
	return n
}

// hasNoPods reports whether the Migration has Deployments or StatefulSets, and all are deleted or scaled to zero. A
// step would then pass without testing any pod. PVCs move without a pod.
func (a *stateMachine) hasNoPods() bool {
	hasReplicated := false
	for _, mw := range a.status.Workloads {
		if mw.Kind == v1alpha1.WorkloadCronJob {
			continue
		}
		if w, ok := a.findWorkload(mw.WorkloadName); (ok && w.Replicas > 0) || len(a.groupsOf(mw)) > 0 {
			return false
		}
		hasReplicated = true
	}

	return hasReplicated
}

// updateMovedTotal sets status.moved from the counts of the workloads.
func (a *stateMachine) updateMovedTotal() {
	var moved, all int32
	for _, mw := range a.status.Workloads {
		moved = moved + mw.Moved
		all = all + mw.Replicas
	}
	if len(a.status.Workloads) > 0 {
		a.status.Moved = fmt.Sprintf("%d/%d", moved, all)
	}
}

// countReady returns how many of a workload's pods are Ready at a place and in total, without released and terminating
// pods.
func countReady(w placement.Workload, place string) (atPlace, all int32) {
	for _, m := range w.Members {
		if placement.IsInactive(m.Pod) || placement.Released(m.Pod) || !placement.Ready(m.Pod) {
			continue
		}
		all++
		if m.Place == place {
			atPlace++
		}
	}
	return atPlace, all
}

// hasReleasedPods reports whether a workload has released pods that are still active.
func hasReleasedPods(w placement.Workload) bool {
	return slices.ContainsFunc(w.Members,
		func(m placement.Member) bool { return placement.Released(m.Pod) && !placement.IsInactive(m.Pod) })
}

// countReleasedReady returns how many released pods of a workload are still Ready.
func countReleasedReady(w placement.Workload) (n int32) {
	for _, m := range w.Members {
		if placement.Released(m.Pod) && !placement.IsInactive(m.Pod) && placement.Ready(m.Pod) {
			n++
		}
	}
	return n
}

// countUnschedulable returns how many pods are unschedulable at places other than to. They do not block a step, because
// that lack of capacity may be the reason for the Migration.
func countUnschedulable(w placement.Workload, to string) int32 {
	var n int32
	for _, m := range w.Members {
		scheduled := !slices.ContainsFunc(m.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse && c.Reason == corev1.PodReasonUnschedulable
		})
		if m.Place != to && !scheduled && !placement.IsInactive(m.Pod) && !placement.Released(m.Pod) {
			n++
		}
	}
	return n
}

// isStepSettled reports whether the step's share is at the destination, all schedulable pods are Ready, and no move is
// in progress.
func (a *stateMachine) isStepSettled() bool {
	for _, mw := range a.status.Workloads {
		w, ok := a.findWorkload(mw.WorkloadName)
		if !ok {
			continue
		}
		atPlace, all := countReady(w, placeOf(a.spec.To))
		unschedulable := countUnschedulable(w, placeOf(a.spec.To))
		if atPlace < Count(w.Replicas, a.status.Share) || all+unschedulable < w.Replicas || hasReleasedPods(w) {
			return false
		}
	}

	return a.combinedTransferStep().done
}

// isRolledBack reports whether all pods of a workload are Ready at its source.
func isRolledBack(w placement.Workload, from string) bool {
	atPlace, _ := countReady(w, from)
	elsewhere := slices.ContainsFunc(w.Members, func(m placement.Member) bool { return m.Place != from && !placement.IsInactive(m.Pod) })
	return atPlace >= w.Replicas && !elsewhere && !hasReleasedPods(w)
}

// desiredPlacements derives the desired placement of each workload from the status. A workload whose PVCs are
// transferred has none, because each transfer evicts its pod.
func (a *stateMachine) desiredPlacements() []WorkloadPlacement {
	var out []WorkloadPlacement
	for _, mw := range a.status.Workloads {
		w, ok := a.findWorkload(mw.WorkloadName)
		if !ok || len(a.groupsOf(mw)) > 0 {
			continue
		}
		if desired, ok := a.desiredPlacement(w, mw.From); ok {
			out = append(out, a.withoutPinnedPods(WorkloadPlacement{Workload: w, Wish: desired}))
		}
	}

	return out
}

// hasPropagated reports whether admission has had the time to see the current step.
func (a *stateMachine) hasPropagated() bool {
	return a.status.StepTime != nil && a.now.Sub(a.status.StepTime.Time) >= propagationDelay
}

func (a *stateMachine) desiredPlacement(w placement.Workload, from string) (placement.DesiredPlacement, bool) {
	name := fmt.Sprintf("Migration %s/%s", a.m.Namespace, a.m.Name)
	maxConcurrent := 0
	if a.spec.MaxConcurrent != nil {
		maxConcurrent = int(*a.spec.MaxConcurrent)
	}
	if !a.hasPropagated() {
		return placement.DesiredPlacement{}, false
	}

	switch a.status.Phase {
	case v1alpha1.MigrationMoving, v1alpha1.MigrationGating:
		if maxConcurrent == 0 {
			maxConcurrent = (int(w.Replicas) + 3) / 4
		}
		return placement.DesiredPlacement{
			To: placeOf(a.spec.To), Count: int(Count(w.Replicas, a.status.Share)), AtOnce: max(maxConcurrent, 1),
			Why: fmt.Sprintf("%s, %s: moves to %s", name, a.stepLabel(), a.status.To),
		}, true
	case v1alpha1.MigrationRollingBack:
		if slices.Contains(a.status.Unpeered, from) || workloadRestriction(a.view.Residency, w, from) != "" {
			return placement.DesiredPlacement{}, false
		}
		// A rollback is urgent, so it moves more pods concurrently.
		return placement.DesiredPlacement{
			To: from, Count: int(w.Replicas), AtOnce: max(maxConcurrent, (int(w.Replicas)+1)/2, 1), Back: true,
			Why: fmt.Sprintf("%s is rolling back: moves back to %s", name, placeName(from)),
		}, true
	}

	return placement.DesiredPlacement{}, false
}

// Assignment is the place for a gated pod.
type Assignment struct {
	Pod *corev1.Pod
	To  string // empty for Home
	Why string // the message for the Event and the placement annotation
}

// Assign places the gated pods of a Migration's workloads according to its share, which applies to each pod template
// separately.
func Assign(m *v1alpha1.Migration, workloads []placement.Workload) []Assignment {
	return AssignWithin(m, workloads, nil)
}

// AssignWithin is Assign under data residency rules, which may be nil: a pod that may not go to its place goes to the
// other end of the Migration, or stays at home.
func AssignWithin(m *v1alpha1.Migration, workloads []placement.Workload, rules Residency) []Assignment {
	return AssignWithVolumes(m, workloads, rules, nil)
}

// AssignWithVolumes is AssignWithin for pods with PVCs, which go where their volumes are, whatever the share. Such a pod
// stays gated while that place is unknown, may change, or is forbidden.
func AssignWithVolumes(m *v1alpha1.Migration, workloads []placement.Workload, rules Residency, volumesOf PodVolumes) []Assignment {
	var out []Assignment
	for _, mw := range m.Status.Workloads {
		for _, w := range workloads {
			if w.Kind == string(mw.Kind) && w.Name == mw.Name {
				out = append(out, assign(m, mw, w, rules, volumesOf)...)
			}
		}
	}
	return out
}

func assign(m *v1alpha1.Migration, mw v1alpha1.MigratedWorkload, w placement.Workload, rules Residency, volumesOf PodVolumes) []Assignment {
	to := placeOf(m.Spec.To)
	share := m.Status.Share
	if mw.Kind == v1alpha1.WorkloadCronJob && share < 100 {
		share = 0 // its Jobs switch at the last step
	}

	gated, atPlace := gatedAndPlaced(w, to)
	var out []Assignment
	for _, pod := range gated {
		if p := volumesOf.pinOf(pod); p.waits || p.pinned {
			if p.pinned && newPodRestriction(rules, pod, p.place) == "" {
				out = append(out, Assignment{Pod: pod, To: p.place, Why: fmt.Sprintf(
					"Migration %s/%s: this pod goes to %s, where its volumes are", m.Namespace, m.Name, placeName(p.place))})
			}
			continue
		}

		place := mw.From
		if share >= 100 || atPlace[version(pod)] < Count(w.Replicas, share) {
			place = to
			atPlace[version(pod)]++
		}

		isForbidden := func(place string) bool {
			return slices.Contains(m.Status.Unpeered, place) || newPodRestriction(rules, pod, place) != ""
		}
		suffix := ""
		if why := newPodRestriction(rules, pod, place); why != "" {
			suffix = ", because " + why
		}
		if isForbidden(place) {
			place = fallbackPlace(mw.From, to, place, isForbidden)
		}

		out = append(out, Assignment{Pod: pod, To: place, Why: fmt.Sprintf("Migration %s/%s keeps %d%% of %s in %s: this pod goes to %s%s",
			m.Namespace, m.Name, share, kindAndName(mw.WorkloadName), m.Status.To, placeName(place), suffix)})
	}

	return out
}

// gatedAndPlaced returns a workload's gated pods by name, and counts its pods at a place by version.
func gatedAndPlaced(w placement.Workload, to string) ([]*corev1.Pod, map[string]int32) {
	atPlace := map[string]int32{}
	gated := []*corev1.Pod(nil)
	for _, member := range w.Members {
		switch {
		case placement.IsInactive(member.Pod) || placement.Released(member.Pod):
		case placement.Gated(member.Pod):
			gated = append(gated, member.Pod)
		case member.Place == to:
			atPlace[version(member.Pod)]++
		}
	}

	slices.SortFunc(gated, func(a, b *corev1.Pod) int { return cmp.Compare(a.Name, b.Name) })
	return gated, atPlace
}

// fallbackPlace returns the alternative to a place that pods may not use: the other end of the Migration, or home.
func fallbackPlace(from, to, forbidden string, isForbidden func(place string) bool) string {
	other := from
	if forbidden == from {
		other = to
	}
	if isForbidden(other) {
		return placement.Home
	}
	return other
}

// Stranded returns evictions for pending pods that a Migration sent to a peer that is no longer peered. Their node
// selector is immutable, so their controllers must replace them.
func Stranded(m *v1alpha1.Migration, workloads []placement.Workload) []placement.Move {
	return StrandedWithVolumes(m, workloads, nil)
}

// StrandedWithVolumes is Stranded, except for pods whose volumes decide their place. Their replacements would wait in
// the same one.
func StrandedWithVolumes(m *v1alpha1.Migration, workloads []placement.Workload, volumesOf PodVolumes) []placement.Move {
	var out []placement.Move
	for _, w := range workloads {
		for _, member := range w.Members {
			pod := member.Pod
			if pod.Spec.NodeName != "" || placement.IsInactive(pod) || placement.Gated(pod) || metav1.GetControllerOfNoCopy(pod) == nil ||
				!Placed(pod) || !slices.Contains(m.Status.Unpeered, member.Place) {
				continue
			}
			if p := volumesOf.pinOf(pod); !p.pinned && !p.waits {
				out = append(out, placement.Move{Kind: placement.Evict, Pod: pod,
					Why: fmt.Sprintf("It waits for %s, with which this cluster is no longer peered.", member.Place)})
			}
		}
	}

	return out
}

// Placed reports whether Spillway has chosen the place of a pod, so that its node selector may be Spillway's. A pod
// that is kept at home has the placement annotation too, but only the selector of its author.
func Placed(pod *corev1.Pod) bool {
	_, kept := pod.Labels[v1alpha1.LabelKeptAtHome]
	return !kept && pod.Annotations[v1alpha1.AnnotationPlacement] != ""
}

// version returns a pod's template hash. It is empty for StatefulSet pods, which replace each other regardless of
// revision.
func version(pod *corev1.Pod) string {
	return pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
}
