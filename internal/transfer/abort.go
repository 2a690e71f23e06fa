package transfer

import (
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// undo aborts a transfer. It first gives the pod its source back, which needs neither the movers nor the peer.
func (p *planner) undo() *Step {
	p.status.Pods = nil
	step := first(
		p.stopMovers, p.releasePods, p.each(p.restoreSource), p.each(awaitBinding), p.each(p.removeHold),
		p.awaitMoversGone,
		p.each(func(v *volume) *Step { return p.removeAlias(v.retained, v.sourcePVC) }),
		p.each(p.restorePolicy), p.each(p.deleteTarget),
	)
	if step != nil {
		return step
	}

	var orphans []string
	for _, v := range p.volumes() {
		v.RetainedVolume = ""
		if !isLive(v.pvc) && v.pv != nil && isRetain(v.pv) {
			orphans = append(orphans, v.Volume)
		}
	}

	if len(orphans) > 0 {
		p.status.Reason = v1alpha1.ReasonTransferPVCDeleted
		return p.enter(v1alpha1.TransferAborted, "the data of the deleted PVC is retained in PersistentVolume "+
			strings.Join(orphans, ", ")+": to delete it, set its reclaim policy to Delete")
	}
	return p.enter(v1alpha1.TransferAborted, "the transfer was undone")
}

// restoreSource lifts the fence. A fenced volume has no protection against deletion, so it may have to be created again.
func (p *planner) restoreSource(v *volume) *Step {
	foreign := v.pv != nil && !v.hasSource() && v.retained != nil && !SameDisk(v.pv, v.retained)
	needsRestore := v.pv == nil && isLive(v.retained)
	switch {
	case (foreign || needsRestore) && v.pvc != nil && p.victim() != nil:
		return &Step{Kind: Evict, Object: p.victim()} // the pod may have mounted a foreign disk
	case needsRestore:
		return p.install(v, v.retained, v.PreviousTransfer)
	case v.pv == nil:
		return nil
	case foreign:
		return p.awaitForeignVolume(v)
	case !isLive(v.pv) && (p.isFenced(v.pv) || v.pv.Status.Phase != corev1.VolumeBound):
		return awaitDeletion(v.pv)
	case p.isFenced(v.pv):
		return patch(v.pv, func(pv *corev1.PersistentVolume) { pv.Spec.ClaimRef = claimRef(p.spec.Namespace, v.PVC, v.spec.UID) })
	}

	return nil
}

// restorePolicy hands the source back. If its PVC was deleted meanwhile, perhaps because it looked broken, the data stays.
func (p *planner) restorePolicy(v *volume) *Step {
	switch {
	case !isRetainedBy(v.pv, p.transfer.Name):
		return nil
	case !isLive(v.pvc):
		return handOver(v.pv, corev1.PersistentVolumeReclaimRetain)
	}
	return handOver(v.pv, originalPolicy(v.pv))
}

// deleteTarget deletes the disk that the transfer has provisioned. A volume that is older than the transfer, or has
// another PVC by now, is only handed back.
func (p *planner) deleteTarget(v *volume) *Step {
	if p.spec.Reverts != "" {
		return nil
	}

	p.observeTarget(v)
	pv := v.target
	if pv != nil {
		policy := originalPolicy(pv)
		switch {
		case !isReservedFor(pv, p.spec.Namespace, v.TargetPVC):
			policy = corev1.PersistentVolumeReclaimRetain
			v.target = nil
		case pv.Annotations[volumes.AnnotationProvisionedBy] != "" && !pv.CreationTimestamp.Before(&p.transfer.CreationTimestamp):
			policy = corev1.PersistentVolumeReclaimDelete
		}

		if isRetainedBy(pv, p.transfer.Name) || (v.target != nil && policy != pv.Spec.PersistentVolumeReclaimPolicy) {
			return handOver(pv, policy)
		}
	}

	if p.isOwn(v.targetPVC) {
		return removePVC(v.targetPVC)
	}
	return awaitReclaim(v.target)
}
