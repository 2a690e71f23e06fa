package transfer

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// awaitRelease plans the phase Completed.
func (p *planner) awaitRelease() *Step {
	for _, v := range p.volumes() {
		if isRemoved(v.retained) {
			v.RetainedVolume = ""
		}
	}

	if !p.spec.Release {
		if step := first(p.cancelAudit, p.recordFinalStatus); step != nil {
			return step
		}
		reason, message := p.describeCompleted()
		return wait(reason, "%s", message)
	}

	if step := p.awaitOtherTransfers(true); step != nil && step.Kind == Wait {
		return cmp.Or(p.cancelAudit(), step) // the other transfer may need the retained disks
	}
	if step := first(p.verifyRelease, p.audit); step != nil {
		return step
	}
	return p.enter(v1alpha1.TransferReleasing, "releasing the retained disks")
}

func (p *planner) describeCompleted() (reason, message string) {
	retains := false
	for _, v := range p.volumes() {
		// A later transfer holds the PVC while it replaces the volume.
		if v.pvc != nil && v.pv == nil && v.RetainedVolume != "" && v.pvc.Annotations[v1alpha1.AnnotationTransferHold] == "" {
			return v1alpha1.ReasonTransferTargetLost, "PVC " + v.PVC + " has no volume: to return to the retained disk without the " +
				"later writes, run spillway migrate rollback --discard-writes"
		}
		retains = retains || v.RetainedVolume != ""
	}

	if p.status.Audit == v1alpha1.AuditFailed && retains {
		return v1alpha1.ReasonTransferAuditFailed, auditFailedMessage
	}
	if !retains {
		return "", "no disk is retained: to remove this record, run spillway migrate release"
	}
	return "", "the source disks are retained " + place(p.spec.From) + " until you run spillway migrate release"
}

// release hands the retained disks, and the volumes that this transfer has put under the PVCs, to their reclaim policy.
// The checks are repeated until the first disk is released: time may have passed, or another transfer may have begun.
func (p *planner) release() *Step {
	begun := slices.ContainsFunc(p.volumes(), func(v *volume) bool {
		return v.RetainedVolume != "" && !isRetainedBy(v.retained, p.transfer.Name)
	})
	if !begun {
		switch step := p.verifyRelease(); {
		case step != nil && step.Kind.IsQuery():
			return step
		case step != nil || !p.spec.Release:
			return p.enter(v1alpha1.TransferCompleted, "the release is held back")
		}
	}

	step := first(
		func() *Step { return p.awaitOtherTransfers(false) },
		p.each(p.releaseRetained), p.each(p.releaseCurrent),
		p.each(func(v *volume) *Step { return removePVC(v.sourcePVC) }),
		p.each(func(v *volume) *Step { return awaitReclaim(v.retained) }),
	)
	if step != nil {
		return step
	}
	return p.enter(v1alpha1.TransferReleased, "the source disks were handed to their reclaim policy")
}

// releaseRetained restores the policy of the retained volume, unless an administrator has put it to another use.
func (p *planner) releaseRetained(v *volume) *Step {
	switch {
	case !isRetainedBy(v.retained, p.transfer.Name) || isRemoved(v.retained):
		return nil
	case !isReservedFor(v.retained, p.spec.Namespace, v.SourcePVC):
		return handOver(v.retained, corev1.PersistentVolumeReclaimRetain)
	}
	return handOver(v.retained, originalPolicy(v.retained))
}

// releaseCurrent restores the policy of the PVC's volume. If a later transfer has replaced that, its own release does.
func (p *planner) releaseCurrent(v *volume) *Step {
	if !isRetainedBy(v.pv, p.transfer.Name) {
		return nil
	}
	return handOver(v.pv, originalPolicy(v.pv))
}

// verifyRelease returns nil if the retained disks are no longer needed.
func (p *planner) verifyRelease() *Step {
	return first(func() *Step { return p.awaitOtherTransfers(true) }, p.each(p.verifyCurrent), p.each(p.verifyNoAlias))
}

// awaitOtherTransfers waits while another transfer may have a second name for one of the disks. One without a phase has
// none yet.
func (p *planner) awaitOtherTransfers(includeNew bool) *Step {
	if step := p.needTransfers(); step != nil {
		return step
	}
	for _, other := range p.otherTransfers() {
		if phase := other.Status.Phase; phase.IsInProgress() && (includeNew || phase != "") {
			return wait(v1alpha1.ReasonTransferConflict, "the release waits for VolumeTransfer %s, which has the same PVC", other.Name)
		}
	}
	return nil
}

// verifyCurrent checks that the PVC has the volume of this transfer or of a later one, and that the volume works.
func (p *planner) verifyCurrent(v *volume) *Step {
	switch {
	case v.pvc == nil:
		return p.verifyDeleted(v)
	case !isLive(v.pv) || !leadsTo(v.pv, v.spec.UID) || v.pvc.Status.Phase != corev1.ClaimBound:
		return wait(v1alpha1.ReasonTransferTargetLost, "the release waits: PVC %s has lost its volume, so the retained disk may be "+
			"the only copy: to return to it, run spillway migrate rollback --discard-writes", v.PVC)
	case v.hasSource() || v.pv.Annotations[v1alpha1.AnnotationTransferredBy] == "":
		return wait(v1alpha1.ReasonTransferForeignVolume, "the release waits: no transfer has created PersistentVolume %s of PVC %s, "+
			"so it may lack the data", v.Volume, v.PVC)
	}

	return first(func() *Step { return p.verifyTwin(v) }, func() *Step { return p.verifyPod(v) })
}

// verifyDeleted lets the release delete both disks of a PVC that was deleted, unless the workload goes on with an empty
// one: that may be an accident, and the release may have been requested before it.
func (p *planner) verifyDeleted(v *volume) *Step {
	replaced := p.facts.PVCs[v.PVC] != nil || p.facts.Workload.desiredPods(v.PVC) > 0
	last := v.pv
	if !isLive(last) {
		last = v.retained // the only copy that is left
	}

	retainedByTransfer := replaced && isLive(last) && isRetain(last) && originalPolicy(last) != corev1.PersistentVolumeReclaimRetain
	if retainedByTransfer && (leadsTo(last, v.spec.UID) || isReservedFor(last, p.spec.Namespace, v.SourcePVC)) {
		return wait(v1alpha1.ReasonTransferPVCDeleted, "the release waits: PVC %s was deleted, and the workload no longer has its data: "+
			"bind PersistentVolume %s to a PVC, or set its reclaim policy to Delete if nobody needs the data", v.PVC, last.Name)
	}
	return nil
}

// verifyTwin checks that the peer has the PVC that received the data. A later transfer whose record is gone has checked
// the UID at its own release.
func (p *planner) verifyTwin(v *volume) *Step {
	if peerOf(v.pv) == "" {
		return nil
	}

	record := v.TransferVolume
	if name := v.pv.Annotations[v1alpha1.AnnotationTransferredBy]; name != p.transfer.Name {
		record = nil
		if p.otherTransfer(name) != nil {
			record = recordOf(&p.otherTransfer(name).Status, v.PVC)
		}
	}

	twin, step := p.twinOf(v.pv)
	if step == nil && (twin == nil || (record != nil && !hasDiskOf(twin, record.TargetTwinUID))) {
		return wait(v1alpha1.ReasonTransferTargetLost,
			"the release waits: peer %s no longer has the PVC that received the data of PVC %s, "+
				"so the retained disk may be the only copy: see the Events of the PVC, and roll back unless the peer restores it", peerOf(v.pv), v.PVC)
	}
	return step
}

// hasDiskOf reports whether a twin is the PVC with that UID, or the provider has restored it with the disk of that PVC.
func hasDiskOf(twin *corev1.PersistentVolumeClaim, uid types.UID) bool {
	original, restored := twin.Annotations[v1alpha1.AnnotationRestoredFrom]
	return twin.UID == uid || (restored && types.UID(original) == uid)
}

// verifyPod checks that the pod is Ready. The PVC of a scaled-down ordinal has none, and only the digest vouches for it.
func (p *planner) verifyPod(v *volume) *Step {
	pods := slices.DeleteFunc(p.users(), func(pod *corev1.Pod) bool { return !Mounts(&pod.Spec, v.PVC) })
	if slices.ContainsFunc(pods, isReady) || (len(pods) == 0 && p.facts.Workload.desiredPods(v.PVC) == 0) {
		return nil
	}
	return wait(v1alpha1.ReasonTransferPodNotReady, "the release waits for a Ready pod that mounts PVC %s", v.PVC)
}

// verifyNoAlias checks that no other PersistentVolume names a disk that is to be released, as after a manual recovery.
func (p *planner) verifyNoAlias(v *volume) *Step {
	if step := need(p.facts.ListVolumes, Step{Kind: ListVolumes}); step != nil {
		return step
	}

	for _, pv := range []*corev1.PersistentVolume{v.retained, v.pv} {
		if !isRetainedBy(pv, p.transfer.Name) || isRemoved(pv) {
			continue
		}
		for _, other := range p.facts.ListVolumes.Value {
			if other.Name != pv.Name && SameDisk(other, pv) && !isRemoved(other) {
				return wait(v1alpha1.ReasonTransferForeignVolume, "the release waits: PersistentVolume %s names the same disk as %s: "+
					"delete the one that you do not need, while its reclaim policy is Retain", other.Name, pv.Name)
			}
		}
	}

	return nil
}
