package migration

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (a *stateMachine) isRollingBack() bool { return a.status.Phase == v1alpha1.MigrationRollingBack }

// backwardMoves returns the moves that bring a workload's volumes back from the destination. Pods that do not serve come
// first, lowest ordinal first, because a StatefulSet may create no pod while a lower one is not Ready. The others follow
// by descending ordinal, and scaled-down ordinals last.
func (a *stateMachine) backwardMoves(mw v1alpha1.MigratedWorkload) []volumeMove {
	to := placeOf(a.spec.To)
	var failing, serving, scaledDown []volumeMove
	for _, g := range a.groupsOf(mw) {
		move := a.newMove(mw, g, func(v Volume) bool { return v.Missing || v.Place == to })
		move.spec.From = to
		move.spec.To = mw.From
		if forward := a.forwardTransfer(mw, move.spec.PVCs); forward != nil {
			move.spec.To = forward.Spec.From
		}
		if len(move.spec.PVCs) == 0 || move.spec.To == to || slices.Contains(a.status.Unpeered, move.spec.To) {
			continue
		}

		move.spec.Rollback = true
		move.refusal = a.setRollbackMethod(mw, &move.spec)
		switch {
		case g.scaledDown:
			scaledDown = append(scaledDown, move)
		case g.isServing():
			serving = append(serving, move)
		default:
			failing = append(failing, move)
		}
	}

	slices.Reverse(serving)
	return slices.Concat(failing, serving, scaledDown)
}

// forwardTransfer returns the newest committed transfer that took one of these PVCs to the destination, or nil.
func (a *stateMachine) forwardTransfer(mw v1alpha1.MigratedWorkload, pvcs []v1alpha1.TransferPVC) *v1alpha1.VolumeTransfer {
	var newest *v1alpha1.VolumeTransfer
	for _, t := range a.view.Volumes.Transfers {
		overlaps := slices.ContainsFunc(t.Spec.PVCs, func(p v1alpha1.TransferPVC) bool {
			return slices.ContainsFunc(pvcs, func(q v1alpha1.TransferPVC) bool { return p.UID == q.UID })
		})
		if overlaps && t.Spec.Workload == mw.WorkloadName && a.isCommittedForward(t) && (newest == nil || compareAge(newest, t) < 0) {
			newest = t
		}
	}
	return newest
}

func (a *stateMachine) isCommittedForward(t *v1alpha1.VolumeTransfer) bool {
	return t.Spec.To == placeOf(a.spec.To) && t.Status.Phase.IsCommitted()
}

// setRollbackMethod decides how the PVCs of a transfer go back. Only a user's rollback may lose data, and PVCs without
// retained disks, such as those of new ordinals, are always copied.
func (a *stateMachine) setRollbackMethod(mw v1alpha1.MigratedWorkload, spec *v1alpha1.VolumeTransferSpec) (refusal string) {
	spec.Method = v1alpha1.TransferCopy
	spec.Reverts = ""
	spec.RequireUnused = false
	method := cmp.Or(a.spec.Volumes.RollbackMethod, v1alpha1.TransferCopy)
	forward := a.forwardTransfer(mw, spec.PVCs)
	switch {
	case forward == nil || !slices.EqualFunc(forward.Spec.PVCs, spec.PVCs, func(p, q v1alpha1.TransferPVC) bool { return p.UID == q.UID }):
	case a.spec.Rollback && method != v1alpha1.TransferCopy:
		spec.Method = method
		spec.Reverts = forward.Name
		if !retainsDisks(forward) {
			return releasedMessage(forward.Name)
		}
	case a.needsNoCopy(mw, forward):
		spec.Method = v1alpha1.TransferDiscardWrites
		spec.Reverts = forward.Name
		spec.RequireUnused = true
	}

	return ""
}

// needsNoCopy reports whether the disks that a transfer retains seem to have the current data. The next transfer verifies
// that, and if it aborts, the one after it copies.
func (a *stateMachine) needsNoCopy(mw v1alpha1.MigratedWorkload, forward *v1alpha1.VolumeTransfer) bool {
	used := slices.ContainsFunc(forward.Spec.PVCs, func(p v1alpha1.TransferPVC) bool { return !a.view.Volumes.PVCs[p.Name].Unused })
	return !used && retainsDisks(forward) && !forward.Spec.Release && a.findTransfer(mw, func(t *v1alpha1.VolumeTransfer) bool {
		return t.Spec.Reverts == forward.Name && isAborted(t)
	}) == nil
}

// retainsDisks reports whether the release of a committed transfer has yet to begin.
func retainsDisks(t *v1alpha1.VolumeTransfer) bool {
	return t.Status.Phase == v1alpha1.TransferSwitching || t.Status.Phase == v1alpha1.TransferCompleted
}

func releasedMessage(transfer string) string {
	return fmt.Sprintf("the disks that VolumeTransfer %s retained were released: set rollbackMethod to Copy", transfer)
}

// isReplaced reports whether the user has asked for another transfer in place of an uncommitted one of a rollback. Each
// attempt may stop the pod, so an aborted one is repeated only after a change of the spec.
func (a *stateMachine) isReplaced(mw v1alpha1.MigratedWorkload, t *v1alpha1.VolumeTransfer) bool {
	if isAborted(t) && a.m.Generation != a.status.ObservedGeneration {
		return true
	}
	want := t.Spec
	refusal := a.setRollbackMethod(mw, &want)
	// A refused method does not end a copy, but a transfer that loses data ends as soon as the spec no longer asks for it.
	return (want.Method != t.Spec.Method || want.RequireUnused != t.Spec.RequireUnused) &&
		(refusal == "" || t.Spec.Method != v1alpha1.TransferCopy)
}

// orphanedVolumes explains that a rollback cannot bring back PVCs that the Migration moved, or returns "". A transfer
// needs their workload.
func (a *stateMachine) orphanedVolumes() string {
	if !a.isRollingBack() {
		return ""
	}

	var names []string
	for _, t := range a.view.Volumes.Transfers {
		if !a.isCommittedForward(t) || slices.Contains(a.status.Unpeered, t.Spec.From) {
			continue
		}
		for _, p := range t.Spec.PVCs {
			if v, bound := a.view.Volumes.PVCs[p.Name]; bound && v.UID == p.UID && (v.Missing || v.Place == t.Spec.To) {
				names = append(names, p.Name)
			}
		}
	}

	if len(names) == 0 {
		return ""
	}

	why := cmp.Or(a.view.TakenOver, "no workload of this Migration mounts it: restore the workload, or migrate the one that mounts it now")
	return fmt.Sprintf("the data of %s is still %s, and %s", listPVCs(slices.Compact(slices.Sorted(slices.Values(names)))),
		locative(placeOf(a.spec.To)), why)
}

// isWorkloadRolledBack reports whether a workload's pods need no more moves. Those with PVCs follow their volumes, which
// need not all have had one source.
func (a *stateMachine) isWorkloadRolledBack(mw v1alpha1.MigratedWorkload) bool {
	w, ok := a.findWorkload(mw.WorkloadName)
	switch {
	case !ok || slices.Contains(a.status.Unpeered, mw.From):
		return true
	case len(a.groupsOf(mw)) > 0:
		_, ready := countReady(w, mw.From)
		return ready >= w.Replicas
	}
	return isRolledBack(w, mw.From)
}
