package transfer

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// advance plans the phases before the commit. Each pass verifies again all that the earlier phases have set up.
func (p *planner) advance() *Step {
	if step := first(p.checkWanted, p.each(p.checkSource)); step != nil {
		return step
	}

	phase := p.status.Phase
	if phase == v1alpha1.TransferPreparing {
		if step := first(p.checkOtherTransfers, p.checkReverted); step != nil {
			return step
		}
	}

	p.trackPods()
	p.trackReadiness()
	step := first(p.holdPods, p.each(p.checkTarget), p.each(p.retainSource), p.each(p.provideTarget), func() *Step {
		switch phase {
		case v1alpha1.TransferPreparing:
			return p.prepare()
		case v1alpha1.TransferCopying:
			return p.copy()
		case v1alpha1.TransferStopping:
			return p.stop()
		case v1alpha1.TransferFencing:
			return p.fenceVolumes()
		}

		return p.finalize()
	})
	if p.isOverdue() && !step.Kind.IsQuery() && !p.status.Phase.IsCommitted() && p.status.AbortCause == "" {
		return p.abortOverdue(step)
	}

	return step
}

// checkSource aborts if the source is no longer what the transfer began with. DiscardWrites does not need it.
func (p *planner) checkSource(v *volume) *Step {
	switch {
	case p.spec.RequireUnused && !p.isUnused(v):
		return p.abort(v1alpha1.ReasonTransferNotRevertible, "a pod may have used the disk of PVC %s: use the method Copy", v.PVC)
	case v.pv == nil && !p.copies():
		return nil
	case !v.hasSource() || (!leadsTo(v.pv, v.spec.UID) && !p.isFenced(v.pv)):
		return p.abort(v1alpha1.ReasonTransferSourceChanged, "PersistentVolume %s of PVC %s was deleted or replaced", v.Volume, v.PVC)
	case p.copies() && v.isSourceTerminating():
		return p.abort(v1alpha1.ReasonTransferSourceChanged, "PersistentVolume %s or %s, or PVC %s, is being deleted",
			v.Volume, v.RetainedVolume, v.SourcePVC)
	}

	return nil
}

// isUnused reports whether no pod has been able to use the source. The reflector removes the annotation only from a volume
// that is bound, so the answer is final once the volume is fenced. The pods give away a controller that predates it.
func (p *planner) isUnused(v *volume) bool {
	return v.hasSource() && v.pv.Annotations[v1alpha1.AnnotationUnused] != "" && !slices.ContainsFunc(p.users(), hasStarted)
}

// observeTarget records the target volume once it exists.
func (p *planner) observeTarget(v *volume) {
	if v.TargetVolume == "" && p.isOwn(v.targetPVC) {
		v.TargetVolume = v.targetPVC.Spec.VolumeName
	}
	if pv := p.facts.Volumes[v.TargetVolume]; pv != nil && v.TargetVolumeUID == "" {
		v.TargetVolumeUID = pv.UID
		v.target = pv
	}
}

// isOwn reports whether the transfer has created a PVC, which may be nil.
func (p *planner) isOwn(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc != nil && pvc.Labels[v1alpha1.LabelVolumeTransfer] == p.transfer.Name
}

// checkTarget aborts if the target cannot become the PVC's volume.
func (p *planner) checkTarget(v *volume) *Step {
	p.observeTarget(v)
	reverts := p.spec.Reverts != ""
	switch {
	case !reverts && v.targetPVC != nil && !p.isOwn(v.targetPVC):
		return p.abort(v1alpha1.ReasonTransferTargetLost, "somebody else has created PVC %s", v.TargetPVC)
	case v.TargetVolume == "":
		return nil
	case !isLive(v.target) || !isReservedFor(v.target, p.spec.Namespace, v.TargetPVC) || v.isTargetPVCLost(reverts):
		return p.abort(v1alpha1.ReasonTransferTargetLost, "PersistentVolume %s or its PVC %s was deleted or changed",
			v.TargetVolume, v.TargetPVC)
	case reverts && !isRetainedBy(v.target, p.spec.Reverts):
		return p.abort(v1alpha1.ReasonTransferNotRevertible,
			"PersistentVolume %s is no longer retained: use the method Copy", v.TargetVolume)
	case !p.copies() && v.target.Annotations[v1alpha1.AnnotationOverwrittenBy] != "":
		return p.abort(v1alpha1.ReasonTransferNotRevertible,
			"VolumeTransfer %s has begun to overwrite the retained disk of PVC %s, so its "+
				"content is inconsistent: use the method Copy or OverwriteRetained",
			v.target.Annotations[v1alpha1.AnnotationOverwrittenBy], v.PVC)
	case !reverts && v.target.CreationTimestamp.Before(&p.transfer.CreationTimestamp) &&
		originalPolicy(v.target) == corev1.PersistentVolumeReclaimRetain:
		return p.abort(v1alpha1.ReasonTransferUnsupported, "PVC %s was bound to the existing PersistentVolume %s, whose data a copy "+
			"would erase: reserve that volume with a claimRef, or name another StorageClass", v.TargetPVC, v.TargetVolume)
	case peerOf(v.target) != p.spec.To || v.target.Annotations[volumes.AnnotationProvisionedBy] == "":
		return p.abort(v1alpha1.ReasonTransferUnsupported,
			"no provisioner has created PersistentVolume %s %s: name a StorageClass that has one",
			v.TargetVolume, place(p.spec.To))
	}

	return nil
}

// retainSource gives the source disk its second name, which outlasts the replacement of the PVC's volume.
func (p *planner) retainSource(v *volume) *Step {
	if step := first(func() *Step { return p.retain(v.pv) }, func() *Step { return p.retain(v.retained) }); step != nil {
		return step
	}
	if v.retained == nil && v.RetainedVolume != "" && isLive(v.pv) {
		pv := p.alias(v, v.pv, v.RetainedVolume, claimRef(p.spec.Namespace, v.SourcePVC, ""))
		metav1.SetMetaDataLabel(&pv.ObjectMeta, v1alpha1.LabelVolumeTransfer, p.transfer.Name)
		return &Step{Kind: Create, Object: pv}
	}
	if isLive(v.retained) && v.sourcePVC == nil {
		return p.createPVCFor(v.retained, v.SourcePVC)
	}

	return nil
}

// createPVCFor creates the PVC of a retained volume. It requests one byte, so that it takes no storage quota.
func (p *planner) createPVCFor(pv *corev1.PersistentVolume, name string) *Step {
	if ref := pv.Spec.ClaimRef; isReservedFor(pv, p.spec.Namespace, name) && ref.UID != "" { // an earlier PVC was deleted
		return patch(pv, func(pv *corev1.PersistentVolume) { pv.Spec.ClaimRef = claimRef(p.spec.Namespace, name, "") })
	}
	pvc := p.newPVC(name, pv.Spec.StorageClassName, pv.Spec.AccessModes, resource.MustParse("1"))
	pvc.Spec.VolumeName = pv.Name
	return &Step{Kind: Create, Object: pvc}
}

func (p *planner) newPVC(name, class string, modes []corev1.PersistentVolumeAccessMode,
	size resource.Quantity) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: p.spec.Namespace, Name: name, Labels: map[string]string{v1alpha1.LabelVolumeTransfer: p.transfer.Name},
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: &class, AccessModes: slices.Clone(modes),
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: size}},
		},
	}
}

// provideTarget creates the target PVC, and retains its volume. The receiver's pod makes the scheduler provision it.
func (p *planner) provideTarget(v *volume) *Step {
	switch {
	case p.spec.Reverts == "" && v.targetPVC == nil:
		size := v.Capacity
		for _, least := range []*resource.Quantity{v.pvc.Spec.Resources.Requests.Storage(), v.spec.Size} {
			if least != nil && least.Cmp(size) > 0 {
				size = *least
			}
		}

		pvc := p.newPVC(v.TargetPVC, v.TargetClass, v.pvc.Spec.AccessModes, size)
		if p.spec.To != "" && v.spec.StorageClassName != "" {
			pvc.Annotations = map[string]string{v1alpha1.KeyRemoteClass: v.spec.StorageClassName}
		}
		return &Step{Kind: Create, Object: pvc}
	case p.overwrites() && v.targetPVC == nil:
		return p.createPVCFor(v.target, v.TargetPVC)
	case v.target != nil && v.target.Annotations[v1alpha1.AnnotationRetainedBy] == "":
		return patch(v.target, func(pv *corev1.PersistentVolume) {
			p.markRetained(pv, originalPolicy(pv))
			metav1.SetMetaDataLabel(&pv.ObjectMeta, v1alpha1.LabelVolumeTransfer, p.transfer.Name)
		})
	}

	return p.retain(v.target)
}

// prepare waits until the target has proved that it can hold the data.
func (p *planner) prepare() *Step {
	if step := first(p.syncMovers, p.awaitCheck, p.each(p.recordTwin)); step != nil {
		return step
	}
	if !p.copiesLive() {
		return p.enter(v1alpha1.TransferCopying, "nothing is copied while the pod runs")
	}
	return p.enter(v1alpha1.TransferCopying, "copying while the pod runs")
}

func (p *planner) awaitCheck() *Step {
	if !p.copiesLive() {
		return nil
	}
	if step := p.awaitMovers(); step != nil {
		return step
	}

	p.recordProgress(true)
	switch {
	case p.facts.SyncMovers.Value.Status.Checked:
		return nil
	case p.spec.Paused:
		return waitPaused()
	}
	return wait("", "checking that the target can hold the data")
}

// recordTwin waits for the target, and records which PVC of the peer holds it.
func (p *planner) recordTwin(v *volume) *Step {
	if v.target == nil {
		return wait("", "waiting for the volume of PVC %s%s", v.TargetPVC, detail(p.facts.SyncMovers.Value.Waiting))
	}
	if p.spec.To == "" {
		return nil
	}

	twin, step := p.twinOf(v.target)
	switch {
	case step != nil:
		return step
	case twin == nil:
		return wait("", "waiting for the twin of PVC %s to be bound in peer %s", v.TargetPVC, p.spec.To)
	}

	v.TargetTwin = twin.Name
	v.TargetTwinUID = twin.UID
	return nil
}

// detail formats an optional addition to a message.
func detail(text string) string {
	if text == "" {
		return ""
	}
	return ": " + text
}

// isSourceTerminating reports whether a PersistentVolume or PVC that leads to the source disk is being deleted.
func (v *volume) isSourceTerminating() bool {
	retainedTerminates := v.retained != nil && !isLive(v.retained)
	pvcTerminates := v.sourcePVC != nil && !isLive(v.sourcePVC)
	return !isLive(v.pv) || retainedTerminates || pvcTerminates
}

// isTargetPVCLost reports whether the target's PVC was deleted or names another volume. A transfer that reverts to a
// retained disk may lack the PVC.
func (v *volume) isTargetPVCLost(reverts bool) bool {
	if v.targetPVC == nil {
		return !reverts
	}
	return !isLive(v.targetPVC) || v.targetPVC.Spec.VolumeName != v.TargetVolume
}
