package transfer

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// start refuses what is unsafe, whoever created the transfer. Otherwise it records the volumes. It changes nothing else.
func (p *planner) start() *Step {
	if step := first(p.restore, p.checkWanted, p.checkOtherTransfers, p.checkReverted); step != nil {
		return step
	}

	var records []v1alpha1.TransferVolume
	for i, spec := range p.spec.PVCs {
		pvc := p.pvc(spec)
		pv := p.facts.Volumes[pvc.Spec.VolumeName]
		if cause := cmp.Or(volumes.UntransferablePVC(pvc), p.checkVolume(pvc, pv)); cause != "" {
			return p.abort(v1alpha1.ReasonTransferUnsupported, "PVC %s cannot be transferred: %s", pvc.Name, cause)
		}

		record := p.newRecord(i, pvc, pv)
		if step := p.recordTarget(&record, spec, pv); step != nil {
			return step
		}
		if step := p.recordDriver(&record, pv); step != nil {
			return step
		}
		records = append(records, record)
	}

	if cause := p.sharing(); cause != "" {
		return p.abort(v1alpha1.ReasonTransferPVCShared, "%s", cause)
	}

	p.status.Volumes = records
	p.status.PodDown = p.spec.IsWayBack() && !slices.ContainsFunc(p.users(), isReady) && !p.awaitsNetwork()
	return p.enter(v1alpha1.TransferPreparing, "preparing the volumes")
}

func (p *planner) copies() bool { return p.spec.Method != v1alpha1.TransferDiscardWrites }

func (p *planner) overwrites() bool { return p.spec.Method == v1alpha1.TransferOverwriteRetained }

// checkWanted aborts if the transfer has lost its purpose. It applies until the commit.
func (p *planner) checkWanted() *Step {
	switch peer := p.facts.Peer; {
	case p.spec.Abort:
		return p.abort(v1alpha1.ReasonTransferAbortRequested, "spec.abort is set")
	case p.transfer.DeletionTimestamp != nil:
		return p.abort(v1alpha1.ReasonTransferAbortRequested, "the transfer was deleted")
	case p.spec.To != "" && peer.Refusal != "":
		return p.abort(v1alpha1.ReasonTransferPeerRefused, "%s", peer.Refusal)
	case p.spec.From != "" && peer.Gone && p.copies():
		return p.abort(v1alpha1.ReasonTransferPeerRefused, "peer %s has been unpeered, so nothing can be copied from it: "+
			"to return to the retained disks without its writes, run spillway migrate rollback --discard-writes", p.spec.From)
	}

	for _, spec := range p.spec.PVCs {
		if !isLive(p.pvc(spec)) {
			return p.abort(v1alpha1.ReasonTransferPVCDeleted, "PVC %s was deleted", spec.Name)
		}
	}

	if p.facts.Workload == nil && p.copies() {
		return p.abort(v1alpha1.ReasonTransferUnsupported, "%s %s does not exist", p.spec.Workload.Kind, p.spec.Workload.Name)
	}
	return nil
}

// otherTransfers returns the other transfers that have one of the PVCs. Facts.ListTransfers must be available.
func (p *planner) otherTransfers() []*v1alpha1.VolumeTransfer {
	return slices.DeleteFunc(slices.Clone(p.facts.ListTransfers.Value), func(other *v1alpha1.VolumeTransfer) bool {
		return other.UID == p.transfer.UID || !slices.ContainsFunc(other.Spec.PVCs, func(theirs v1alpha1.TransferPVC) bool {
			return slices.ContainsFunc(p.spec.PVCs, func(ours v1alpha1.TransferPVC) bool { return ours.UID == theirs.UID })
		})
	})
}

func (p *planner) otherTransfer(name string) *v1alpha1.VolumeTransfer {
	others := p.otherTransfers()
	if i := slices.IndexFunc(others, func(t *v1alpha1.VolumeTransfer) bool { return t.Name == name }); i >= 0 {
		return others[i]
	}
	return nil
}

func (p *planner) needTransfers() *Step {
	return need(p.facts.ListTransfers, Step{Kind: ListTransfers})
}

// checkOtherTransfers lets one transfer of a PVC run at a time. It is repeated in Preparing: of two transfers that each
// write their phase and then list the other, at least one sees it.
func (p *planner) checkOtherTransfers() *Step {
	if step := p.needTransfers(); step != nil {
		return step
	}

	for _, other := range p.otherTransfers() {
		phase := other.Status.Phase
		ending := phase == v1alpha1.TransferSwitching || phase == v1alpha1.TransferAborting
		older := cmp.Or(other.CreationTimestamp.Compare(p.transfer.CreationTimestamp.Time), cmp.Compare(other.Name, p.transfer.Name)) < 0
		otherGoesFirst := func() bool {
			return (phase == "" && older) || (phase == v1alpha1.TransferReleasing && p.isRetaining(other))
		}
		switch {
		case ending || other.Status.Audit == v1alpha1.AuditRunning || (p.status.Phase == "" && otherGoesFirst()):
			return wait(v1alpha1.ReasonTransferConflict, "waiting for VolumeTransfer %s, which has the same PVC", other.Name)
		case phase != "" && phase.IsInProgress():
			return p.abort(v1alpha1.ReasonTransferConflict, "VolumeTransfer %s is in progress on the same PVC: wait for it, or abort it",
				other.Name)
		}
	}

	return nil
}

// isRetaining reports whether another transfer has yet to restore the reclaim policy of a PVC's volume.
func (p *planner) isRetaining(other *v1alpha1.VolumeTransfer) bool {
	return slices.ContainsFunc(p.spec.PVCs, func(spec v1alpha1.TransferPVC) bool {
		return isRetainedBy(p.facts.Volumes[p.pvc(spec).Spec.VolumeName], other.Name)
	})
}

// checkReverted verifies that spec.reverts still retains the target disks. It is repeated in Preparing, from when the
// release of that transfer waits for this one.
func (p *planner) checkReverted() *Step {
	if p.spec.Reverts == "" {
		return nil
	}

	var cause string
	switch reverted := p.otherTransfer(p.spec.Reverts); {
	case reverted == nil:
		cause = "does not exist, or has other PVCs"
	case reverted.Status.Phase != v1alpha1.TransferCompleted:
		cause = fmt.Sprintf("is %s, and retains no disks", cmp.Or(reverted.Status.Phase, "new"))
	case reverted.Spec.From != p.spec.To || reverted.Spec.To != p.spec.From:
		cause = "did not go in the opposite direction"
	default:
		return nil
	}

	return p.abort(v1alpha1.ReasonTransferNotRevertible, "VolumeTransfer %s %s: use the method Copy", p.spec.Reverts, cause)
}

// checkVolume returns why the volume of a PVC cannot be transferred, or "". pv may be nil.
func (p *planner) checkVolume(pvc *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume) string {
	if pv == nil && pvc.Spec.VolumeName != "" && !p.copies() {
		return "" // unpeering may have deleted it
	}
	if !leadsTo(pv, pvc.UID) || (p.copies() && (!isLive(pv) || pvc.Status.Phase != corev1.ClaimBound)) {
		return "it is not bound, or its volume is being deleted"
	}

	switch peer := peerOf(pv); {
	case peer != p.spec.From:
		return fmt.Sprintf("its volume is %s, not %s: correct spec.from", place(peer), place(p.spec.From))
	case peer != "" && pv.Annotations[v1alpha1.AnnotationTwinState] != twinCreated:
		return "it has no twin PVC in peer " + peer + " yet: try again when its pod has started"
	}
	return volumes.UntransferableVolume(pv)
}

func place(peer string) string {
	if peer == "" {
		return "at home"
	}
	return "in peer " + peer
}

// objectName returns the name of an object for the PVC with that index. Part of the UID keeps the objects of a transfer
// apart from those of an earlier one with the same name.
func (p *planner) objectName(index int, role string) string {
	uid := p.transfer.UID
	return fmt.Sprintf("transfer-%s-%d-%s", uid[max(len(uid)-12, 0):], index, role)
}

// newRecord returns the record of a PVC, without its target. pv may be nil.
func (p *planner) newRecord(index int, pvc *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume) v1alpha1.TransferVolume {
	record := v1alpha1.TransferVolume{PVC: pvc.Name, Volume: pvc.Spec.VolumeName, TargetPVC: p.objectName(index, "target")}
	if pv == nil {
		return record
	}

	record.VolumeUID = pv.UID
	record.ReclaimPolicy = originalPolicy(pv)
	record.Capacity = pv.Spec.Capacity[corev1.ResourceStorage]
	record.PreviousTransfer = pv.Annotations[v1alpha1.AnnotationTransferredBy]
	record.SourceTwin = pv.Annotations[v1alpha1.AnnotationTwinName]
	if isLive(pv) {
		record.SourcePVC = p.objectName(index, "source")
		record.RetainedVolume = p.objectName(index, "retained")
	}
	return record
}

// recordDriver records whether the source's driver needs an offline copy.
func (p *planner) recordDriver(record *v1alpha1.TransferVolume, pv *corev1.PersistentVolume) *Step {
	if !p.copies() {
		return nil
	}

	driver := volumes.DriverOf(pv)
	if p.spec.From != "" {
		twin, step := p.twinOf(pv)
		if twin == nil {
			return step
		}
		driver = twin.Annotations[volumes.AnnotationProvisioner]
	}

	record.Offline = volumes.MountsOnce(driver)
	return nil
}

// recordTarget records where the target of a PVC comes from. pv may be nil.
func (p *planner) recordTarget(record *v1alpha1.TransferVolume, spec v1alpha1.TransferPVC, pv *corev1.PersistentVolume) *Step {
	if p.spec.Reverts == "" {
		class := p.targetClass(spec)
		if class == nil {
			return p.abort(v1alpha1.ReasonTransferUnsupported, "there is no StorageClass for the new volume of PVC %s %s: "+
				"create the class, or name another", spec.Name, place(p.spec.To))
		}
		record.TargetClass = class.Name
		return nil
	}

	reverted := recordOf(&p.otherTransfer(p.spec.Reverts).Status, spec.Name)
	switch {
	case reverted == nil || reverted.RetainedVolume == "" || reverted.Volume != record.Volume:
		return p.abort(v1alpha1.ReasonTransferNotRevertible, "VolumeTransfer %s retains no disk of PVC %s: use the method Copy",
			p.spec.Reverts, spec.Name)
	case pv == nil:
		record.ReclaimPolicy = reverted.ReclaimPolicy
		record.SourceTwin = reverted.TargetTwin
	case !p.copies() && record.PreviousTransfer != p.spec.Reverts:
		return p.abort(v1alpha1.ReasonTransferNotRevertible, "PVC %s has moved again since VolumeTransfer %s: revert the latest transfer",
			spec.Name, p.spec.Reverts)
	}

	record.TargetPVC = reverted.SourcePVC
	record.TargetVolume = reverted.RetainedVolume
	return nil
}

// targetClass returns the StorageClass of a target PVC, or nil. At home it is never one of Spillway's, whose volumes find
// their backing PVC by their own name.
func (p *planner) targetClass(spec v1alpha1.TransferPVC) *storagev1.StorageClass {
	find := func(matches func(*storagev1.StorageClass) bool) *storagev1.StorageClass {
		if i := slices.IndexFunc(p.facts.Classes, matches); i >= 0 {
			return p.facts.Classes[i]
		}
		return nil
	}

	isOurs := func(c *storagev1.StorageClass) bool { return c.Provisioner == v1alpha1.VolumeProvisioner }
	if p.spec.To != "" {
		return cmp.Or(find(func(c *storagev1.StorageClass) bool { return isOurs(c) && c.Name == v1alpha1.VolumeClass }), find(isOurs))
	}

	name := cmp.Or(spec.StorageClassName, volumes.ClassOf(p.pvc(spec)))
	class := find(func(c *storagev1.StorageClass) bool { return c.Name == name })
	if class == nil || !isOurs(class) {
		return class
	}

	local := class.Parameters[v1alpha1.KeyLocalClass]
	return find(func(c *storagev1.StorageClass) bool {
		return !isOurs(c) && (c.Name == local || (local == "" && c.Annotations[volumes.AnnotationDefaultClass] == "true"))
	})
}
