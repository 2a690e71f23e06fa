package migration

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// maxNamePrefix is how much of a Migration's name the names of its transfers have. Those are label values.
const maxNamePrefix = 26

// VolumeView is the observed state of the volumes of a Migration with spec.volumes.
type VolumeView struct {
	// Mounts has an entry for each of View.Workloads.
	Mounts map[v1alpha1.WorkloadName]Mounts
	// PVCs has the bound PVCs of the namespace, by name (Locate).
	PVCs map[string]Volume
	// Transfers are the VolumeTransfers of the Migration. They are shared and must not be modified.
	Transfers []*v1alpha1.VolumeTransfer
	// ReadyPeers lists the peers that have a Ready virtual node.
	ReadyPeers []string
	// Nodes has at least the virtual nodes. They are shared and must not be modified.
	Nodes []*corev1.Node
	// Refused says, by name, why a transfer was not created.
	Refused map[string]string
}

// Volume is the location of a bound PVC.
type Volume struct {
	UID   types.UID // of the PVC
	Place string
	// Missing is true if the PersistentVolume does not exist, so that Place is unknown.
	Missing bool
	// Unused is true if no pod has been able to use the volume since its transfer.
	Unused bool
}

// Locate returns the locations of the bound PVCs among pvcs.
func Locate(pvcs []*corev1.PersistentVolumeClaim, l volumes.Lister) map[string]Volume {
	out := map[string]Volume{}
	for _, pvc := range pvcs {
		if pvc.Spec.VolumeName == "" {
			continue
		}

		v := Volume{UID: pvc.UID, Missing: true}
		if pv, found := l.PV(pvc.Spec.VolumeName); found {
			v.Place = pv.GetLabels()[v1alpha1.LabelPeer]
			v.Missing = false
			v.Unused = pv.GetAnnotations()[v1alpha1.AnnotationUnused] != ""
		}
		out[pvc.Name] = v
	}

	return out
}

// volumeMove is a transfer that a workload still needs.
type volumeMove struct {
	pvcGroup
	spec v1alpha1.VolumeTransferSpec
	// refusal explains why the rollback's method cannot be used.
	refusal string
}

// transferStep is what the transfers of a workload do next.
type transferStep struct {
	done   bool
	create *v1alpha1.VolumeTransfer
	// reason is set if the wait does not end by itself. message may be empty for a short wait.
	reason, message string
}

// groupsOf returns the PVCs of a workload by pod. It returns none without spec.volumes.
func (a *stateMachine) groupsOf(mw v1alpha1.MigratedWorkload) []pvcGroup {
	w, ok := a.findWorkload(mw.WorkloadName)
	if !ok || a.spec.Volumes == nil {
		return nil
	}
	if groups, known := a.groups[mw.WorkloadName]; known {
		return groups
	}
	if a.groups == nil {
		a.groups = map[v1alpha1.WorkloadName][]pvcGroup{}
	}

	v := &a.view.Volumes
	a.groups[mw.WorkloadName] = groupPVCs(w, v.Mounts[mw.WorkloadName], slices.Collect(maps.Keys(v.PVCs)))
	return a.groups[mw.WorkloadName]
}

// findTransfer returns a transfer of a workload that matches, or nil.
func (a *stateMachine) findTransfer(mw v1alpha1.MigratedWorkload, match func(*v1alpha1.VolumeTransfer) bool) *v1alpha1.VolumeTransfer {
	for _, t := range a.view.Volumes.Transfers {
		if t.Spec.Workload == mw.WorkloadName && match(t) {
			return t
		}
	}
	return nil
}

// isCurrent reports whether a transfer belongs to its workload's current attempt.
func isCurrent(t *v1alpha1.VolumeTransfer, mw v1alpha1.MigratedWorkload) bool {
	return t.Spec.Workload == mw.WorkloadName && strings.HasSuffix(t.Name, fmt.Sprintf("-%d", mw.TransferAttempt))
}

func isAborted(t *v1alpha1.VolumeTransfer) bool {
	return t.Status.Phase == v1alpha1.TransferAborting || t.Status.Phase == v1alpha1.TransferAborted
}

// abortedTransfer returns a transfer of the current attempt that was aborted, or nil.
func (a *stateMachine) abortedTransfer(mw v1alpha1.MigratedWorkload) *v1alpha1.VolumeTransfer {
	return a.findTransfer(mw, func(t *v1alpha1.VolumeTransfer) bool { return isCurrent(t, mw) && isAborted(t) })
}

func pvcNames(pvcs []v1alpha1.TransferPVC) []string {
	names := make([]string, len(pvcs))
	for i, p := range pvcs {
		names[i] = p.Name
	}
	return names
}

// newMove returns a move of those PVCs of a group that match. It has no PVCs if none does.
func (a *stateMachine) newMove(mw v1alpha1.MigratedWorkload, g pvcGroup, match func(Volume) bool) volumeMove {
	move := volumeMove{pvcGroup: g, spec: v1alpha1.VolumeTransferSpec{
		Namespace: a.m.Namespace, Workload: mw.WorkloadName, Method: v1alpha1.TransferCopy,
		TransferLimits: *a.spec.Volumes.TransferLimits.DeepCopy(), TransferOptions: *a.spec.Volumes.TransferOptions.DeepCopy(),
	}}
	for _, name := range g.names {
		if v, bound := a.view.Volumes.PVCs[name]; bound && match(v) {
			move.spec.PVCs = append(move.spec.PVCs, v1alpha1.TransferPVC{Name: name, UID: v.UID})
			move.spec.From = v.Place
		}
	}

	return move
}

// forwardMoves returns the moves that a share needs, highest ordinal first. Scaled-down ordinals follow in the last step.
// Towards home, pods that do not serve come first, as in backwardMoves.
func (a *stateMachine) forwardMoves(mw v1alpha1.MigratedWorkload, share int32) []volumeMove {
	w, _ := a.findWorkload(mw.WorkloadName)
	to := placeOf(a.spec.To)
	needed := int(Count(w.Replicas, share))
	var failing, moves, scaledDown []volumeMove
	for _, g := range slices.Backward(a.groupsOf(mw)) {
		move := a.newMove(mw, g, func(v Volume) bool { return v.Missing || v.Place != to })
		move.spec.To = to
		switch pending := len(move.spec.PVCs) > 0; {
		case pending && g.scaledDown:
			scaledDown = append(scaledDown, move)
		case pending && to == placement.Home && !g.isServing():
			failing = append(failing, move)
		case pending:
			moves = append(moves, move)
		case !g.scaledDown:
			needed--
		}
	}

	slices.Reverse(failing)
	moves = append(failing, moves...)
	if share >= 100 {
		return append(moves, scaledDown...)
	}
	return moves[:min(max(needed, 0), len(moves))]
}

// transferStepOf returns what the transfers of a workload do next. They run one at a time.
func (a *stateMachine) transferStepOf(mw v1alpha1.MigratedWorkload) transferStep {
	var moves []volumeMove
	if a.isRollingBack() {
		moves = a.backwardMoves(mw)
	} else {
		moves = a.forwardMoves(mw, a.status.Share)
	}

	running := a.findTransfer(mw, func(t *v1alpha1.VolumeTransfer) bool { return t.Status.Phase.IsInProgress() })
	switch aborted := a.abortedTransfer(mw); {
	case len(moves) == 0 && running == nil:
		return transferStep{done: true}
	case len(moves) > 0 && moves[0].refusal != "":
		return transferStep{reason: v1alpha1.ReasonTransferRefused, message: moves[0].refusal}
	case aborted != nil:
		return transferStep{reason: v1alpha1.ReasonTransferAborted, message: abortedMessage(aborted) +
			". To retry, change the spec or run spillway migrate resume"}
	case running != nil:
		if why := a.unavailablePeer(&running.Spec); why != "" && isCurrent(running, mw) && !running.Status.Phase.IsCommitted() {
			return transferStep{reason: v1alpha1.ReasonPeerUnavailable, message: why}
		}
		return transferStep{message: runningMessage(running)}
	}

	return a.startTransfer(mw, moves[0])
}

// startTransfer returns the transfer for a move, or what it waits for.
func (a *stateMachine) startTransfer(mw v1alpha1.MigratedWorkload, move volumeMove) transferStep {
	w, _ := a.findWorkload(mw.WorkloadName)
	if why := a.unavailablePeer(&move.spec); why != "" {
		return transferStep{reason: v1alpha1.ReasonPeerUnavailable, message: why}
	}
	if why := workloadRestriction(a.view.Residency, w, move.spec.To); why != "" {
		return transferStep{reason: reasonNotAllowed, message: why}
	}
	if why := sharedByReplicas(w, a.view.Volumes.Mounts[mw.WorkloadName]); why != "" {
		return transferStep{reason: v1alpha1.ReasonTransferRefused, message: why}
	}

	if why := networkOutage(w); why != "" && move.spec.Method != v1alpha1.TransferDiscardWrites {
		return transferStep{message: "the next transfer waits, because " + why}
	}

	// A way back must not wait for the pod whose failure is the reason for it.
	_, ready := countReady(w, placement.Home)
	if ready < w.Replicas && (!move.spec.IsWayBack() || move.isServing()) {
		if why := placement.WhyWorkloadNotReady(w, move.spec.From, a.now); why != "" {
			return transferStep{message: "the next transfer waits until all pods are Ready, and " + why}
		}
		return transferStep{}
	}

	t := a.newTransfer(mw, move.spec)
	if a.findTransfer(mw, func(o *v1alpha1.VolumeTransfer) bool { return o.Name == t.Name }) != nil {
		return transferStep{message: fmt.Sprintf("VolumeTransfer %s has completed, but the volume of %s is not %s", t.Name,
			listPVCs(pvcNames(t.Spec.PVCs)), locative(t.Spec.To))}
	}
	if why := a.view.Volumes.Refused[t.Name]; why != "" {
		return transferStep{create: t, reason: v1alpha1.ReasonTransferRefused, message: why}
	}
	return transferStep{create: t}
}

func (g pvcGroup) isServing() bool { return g.pod != nil && placement.Ready(g.pod) }

// unavailablePeer explains that a transfer cannot use the peer that it copies from or to, or returns "". Only a user may
// copy from a peer that is being removed.
func (a *stateMachine) unavailablePeer(spec *v1alpha1.VolumeTransferSpec) string {
	peer := cmp.Or(spec.From, spec.To)
	if peer == placement.Home || (spec.Method == v1alpha1.TransferDiscardWrites && spec.To == placement.Home) {
		return ""
	}

	ready := slices.Contains(a.view.Volumes.ReadyPeers, peer)
	subject := listPVCs(pvcNames(spec.PVCs))
	switch {
	case ready && !a.spec.Rollback && slices.Contains(a.status.Unpeered, peer):
		return fmt.Sprintf("%s, which is being unpeered, has the current data of %s: to copy it back, run spillway migrate rollback",
			peer, subject)
	case ready:
		return ""
	case a.isRollingBack() && spec.To == placement.Home:
		return fmt.Sprintf("%s has the current data of %s, and is not Ready: wait for it; or, to give up all writes since the move, "+
			"run spillway unpeer %[1]s --discard-volumes and then spillway migrate rollback --discard-writes", peer, subject)
	}

	return fmt.Sprintf("the transfer of %s waits for %s, which is not Ready", subject, peer)
}

// newTransfer returns the VolumeTransfer for a move. Its name depends only on the PVCs and the attempt, so repeating the
// decision after a crash or with a stale cache creates no second one.
func (a *stateMachine) newTransfer(mw v1alpha1.MigratedWorkload, spec v1alpha1.VolumeTransferSpec) *v1alpha1.VolumeTransfer {
	identity := string(a.m.UID)
	for _, p := range spec.PVCs {
		identity += "/" + string(p.UID)
	}

	hash := sha256.Sum256([]byte(identity))
	prefix := strings.ReplaceAll(a.m.Name[:min(len(a.m.Name), maxNamePrefix)], ".", "-")
	return &v1alpha1.VolumeTransfer{Spec: spec, ObjectMeta: metav1.ObjectMeta{
		Name:        fmt.Sprintf("%s-%x-%d", prefix, hash[:5], mw.TransferAttempt),
		Labels:      map[string]string{v1alpha1.LabelMigration: string(a.m.UID)},
		Annotations: map[string]string{v1alpha1.AnnotationMigration: a.m.Name},
	}}
}

// combinedTransferStep returns the step of all workloads that matters most to the user. It is done only if all are.
func (a *stateMachine) combinedTransferStep() transferStep {
	out := transferStep{done: true}
	if a.spec.Volumes == nil {
		return out
	}

	for _, mw := range a.status.Workloads {
		step := a.transferStepOf(mw)
		if step.reason != "" {
			return step
		}
		out.done = out.done && step.done
		out.message = cmp.Or(out.message, step.message)
	}

	if why := a.orphanedVolumes(); out.done && why != "" {
		return transferStep{reason: v1alpha1.ReasonTransferRefused, message: why}
	}
	return out
}

// failIfAborted fails the step if one of its transfers was aborted, and reports whether it did. A scale-down that has
// deleted the PVCs of a transfer is no failure.
func (a *stateMachine) failIfAborted() bool {
	var first *v1alpha1.VolumeTransfer
	for i, mw := range a.status.Workloads {
		if t := a.abortedTransfer(mw); t != nil {
			needed := slices.ContainsFunc(a.groupsOf(mw), func(g pvcGroup) bool {
				return !g.scaledDown && slices.Contains(g.names, t.Spec.PVCs[0].Name)
			})
			a.status.Workloads[i].TransferAttempt++
			if needed || t.Status.Reason != v1alpha1.ReasonTransferPVCDeleted {
				first = cmp.Or(first, t)
			}
		}
	}

	if first != nil {
		a.fail(v1alpha1.ReasonTransferAborted, a.inStep(abortedMessage(first)))
	}
	return first != nil
}

// abandonTransfers starts a new attempt for all workloads, which aborts their uncommitted transfers.
func (a *stateMachine) abandonTransfers() {
	if a.spec.Volumes == nil {
		return
	}
	for i := range a.status.Workloads {
		a.status.Workloads[i].TransferAttempt++
	}
}

// abandonObsoleteTransfers starts a new attempt for each workload whose transfer must not go on.
func (a *stateMachine) abandonObsoleteTransfers() {
	for i, mw := range a.status.Workloads {
		w, controlled := a.findWorkload(mw.WorkloadName)
		obsolete := func(t *v1alpha1.VolumeTransfer) bool {
			switch {
			case !isCurrent(t, mw) || t.Status.Phase.IsCommitted():
				return false
			case !controlled || workloadRestriction(a.view.Residency, w, t.Spec.To) != "":
				return true
			case a.isRollingBack():
				return a.isReplaced(mw, t)
			}
			return a.view.TakenOver != ""
		}
		if a.findTransfer(mw, obsolete) != nil {
			a.status.Workloads[i].TransferAttempt++
		}
	}
}
