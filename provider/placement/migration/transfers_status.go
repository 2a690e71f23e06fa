package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// maxMirroredTransfers is the maximum length of status.transfers.
	maxMirroredTransfers = 50
	// maxTransferMessage is how many runes of a transfer's message a Migration repeats.
	maxTransferMessage = 500
)

// compareAge orders transfers oldest first.
func compareAge(a, b *v1alpha1.VolumeTransfer) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
}

// importance ranks transfers for status.transfers: those in progress, then those that retain disks, then the rest.
func importance(t *v1alpha1.VolumeTransfer) int {
	switch phase := t.Status.Phase; {
	case phase.IsInProgress():
		return 2
	case phase == v1alpha1.TransferCompleted || phase == v1alpha1.TransferReleasing:
		return 1
	}
	return 0
}

// mirrorTransfers sets status.transfers.
func (a *stateMachine) mirrorTransfers() {
	transfers := slices.SortedFunc(slices.Values(a.view.Volumes.Transfers), func(x, y *v1alpha1.VolumeTransfer) int {
		return cmp.Or(cmp.Compare(importance(y), importance(x)), compareAge(y, x))
	})
	transfers = transfers[:min(len(transfers), maxMirroredTransfers)]
	slices.SortFunc(transfers, compareAge)

	a.status.Transfers = nil
	for _, t := range transfers {
		state := *t.Status.TransferState.DeepCopy()
		state.Message = shortenTransferMessage(t.Status.Message)
		mirror := v1alpha1.MigratedVolumes{Name: t.Name, PVCs: pvcNames(t.Spec.PVCs), To: t.Spec.To, TransferState: state}
		if t.Spec.Reverts != "" {
			mirror.Reverts = t.Spec.Reverts
			mirror.Method = t.Spec.Method
		}
		a.status.Transfers = append(a.status.Transfers, mirror)
	}
}

// countTransferProgress counts the progress of current transfers as progress of the step.
func (a *stateMachine) countTransferProgress() {
	for _, t := range a.view.Volumes.Transfers {
		at := t.Status.ProgressTime
		if at != nil && a.isCurrent(t) && (a.status.ProgressTime == nil || at.After(a.status.ProgressTime.Time)) {
			a.status.ProgressTime = at.DeepCopy()
		}
	}
}

func (a *stateMachine) isCurrent(t *v1alpha1.VolumeTransfer) bool {
	return slices.ContainsFunc(a.status.Workloads, func(mw v1alpha1.MigratedWorkload) bool { return isCurrent(t, mw) })
}

// updateReleaseIgnored keeps a release from applying to disks that the user could not know when setting it. After a
// rollback, those may be the only ones with the writes at the destination.
func (a *stateMachine) updateReleaseIgnored() {
	rollingBack := a.isRollingBack() || a.m.Status.Phase == v1alpha1.MigrationRollingBack
	a.status.ReleaseIgnored = a.spec.Volumes != nil && a.spec.Volumes.Release && (a.status.ReleaseIgnored || rollingBack)
}

func shortenTransferMessage(message string) string {
	if text := []rune(message); len(text) > maxTransferMessage {
		return string(text[:maxTransferMessage]) + "…"
	}
	return message
}

// abortedMessage gives only the cause: the Migration keeps this message after the transfer has been undone.
func abortedMessage(t *v1alpha1.VolumeTransfer) string {
	return fmt.Sprintf("the transfer of %s to %s was aborted: %s", listPVCs(pvcNames(t.Spec.PVCs)), placeName(t.Spec.To),
		shortenTransferMessage(cmp.Or(t.Status.AbortCause, t.Status.Message, "kubectl describe volumetransfer "+t.Name+" may show why")))
}

func runningMessage(t *v1alpha1.VolumeTransfer) string {
	text := fmt.Sprintf("the transfer of %s to %s is %s", listPVCs(pvcNames(t.Spec.PVCs)), placeName(t.Spec.To),
		cmp.Or(t.Status.Phase, "new"))
	if t.Status.Reason != "" && t.Status.Message != "" { // other messages change with each progress report
		text += ": " + shortenTransferMessage(t.Status.Message)
	}
	return text
}

// leftBehindSuffix returns a message suffix that names the PVCs, and their pods, that are not at the destination of a
// completed Migration, or "".
func (a *stateMachine) leftBehindSuffix() string {
	var names []string
	var first volumeMove
	for _, mw := range a.status.Workloads {
		for _, move := range a.forwardMoves(mw, 100) {
			names = append(names, pvcNames(move.spec.PVCs)...)
			if first.pod == nil {
				first = move
			}
		}
	}

	if len(names) == 0 {
		return ""
	}

	suffix := fmt.Sprintf("; the data of %s is not %s", listPVCs(names), locative(placeOf(a.spec.To)))
	if first.pod != nil {
		suffix += fmt.Sprintf(", so pod %s runs %s", first.pod.Name, locative(first.spec.From))
	}
	return suffix + ": to move it, create another Migration with --volumes"
}

// rolledBackSuffix returns a message suffix about what a Migration that has rolled back has left in place, or "".
func (a *stateMachine) rolledBackSuffix() string {
	var names []string
	for _, t := range a.view.Volumes.Transfers {
		if a.isCommittedForward(t) && slices.Contains(a.status.Unpeered, t.Spec.From) {
			names = append(names, slices.DeleteFunc(pvcNames(t.Spec.PVCs), func(name string) bool {
				v, bound := a.view.Volumes.PVCs[name]
				return !bound || v.Place != t.Spec.To
			})...)
		}
	}

	suffix := ""
	slices.Sort(names)
	if len(names) > 0 {
		suffix = fmt.Sprintf("; the data of %s stays %s, because its source is no longer a peer", listPVCs(names), locative(placeOf(a.spec.To)))
	}

	var unmoved []string
	for _, mw := range a.status.Workloads {
		if mw.From == placeOf(a.spec.To) && mw.Replicas > 0 {
			unmoved = append(unmoved, kindAndName(mw.WorkloadName))
		}
	}

	if len(unmoved) > 0 {
		suffix += fmt.Sprintf("; not moved, because this Migration found them %s already: %s", locative(placeOf(a.spec.To)),
			strings.Join(unmoved[:min(len(unmoved), maxListedNames)], ", "))
	}
	if a.status.ReleaseIgnored {
		suffix += "; spec.volumes.release predates the end of the rollback and is ignored: " +
			"run spillway migrate release, or unset it and set it again"
	}
	return suffix
}
