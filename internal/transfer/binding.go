package transfer

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// hold keeps new pods at the scheduling gate. That only saves them an eviction: the fence does not rely on it.
func (p *planner) hold(v *volume) *Step {
	if v.pvc.Annotations[v1alpha1.AnnotationTransferHold] == p.transfer.Name {
		return nil
	}
	return annotate(v.pvc, v1alpha1.AnnotationTransferHold, p.transfer.Name)
}

func (p *planner) removeHold(v *volume) *Step {
	if v.pvc == nil || v.pvc.Annotations[v1alpha1.AnnotationTransferHold] != p.transfer.Name {
		return nil
	}
	return patch(v.pvc, func(pvc *corev1.PersistentVolumeClaim) {
		delete(pvc.Annotations, v1alpha1.AnnotationTransferHold)
		delete(pvc.Annotations, v1alpha1.AnnotationTransferResync)
	})
}

func annotate(pvc *corev1.PersistentVolumeClaim, key, value string) *Step {
	return patch(pvc, func(pvc *corev1.PersistentVolumeClaim) { metav1.SetMetaDataAnnotation(&pvc.ObjectMeta, key, value) })
}

func (p *planner) fenceName() string { return "fence-" + string(p.transfer.UID) }

func (p *planner) isFenced(pv *corev1.PersistentVolume) bool {
	return isReservedFor(pv, v1alpha1.SystemNamespace, p.fenceName())
}

// fence reserves the PVC's volume for a PVC that does not exist. From then on no new pod can mount it, even without
// spillwayd, because a kubelet reads the claimRef from the API server. Without a UID, the volume is not released.
func (p *planner) fence(v *volume) *Step {
	if v.pv == nil || p.isFenced(v.pv) {
		return nil
	}
	return patch(v.pv, func(pv *corev1.PersistentVolume) {
		pv.Spec.ClaimRef = claimRef(v1alpha1.SystemNamespace, p.fenceName(), "")
	})
}

// resync writes to a PVC whose phase disagrees with its volume, once the PersistentVolume controller has seen that.
func resync(v *volume) *Step {
	version := "none"
	bound := leadsTo(v.pv, v.spec.UID)
	if v.pv != nil {
		version = v.pv.ResourceVersion
	}
	volumeLags := v.pv != nil && bound != (v.pv.Status.Phase == corev1.VolumeBound)
	if v.pvc == nil || volumeLags {
		return nil
	}

	pvcLags := bound != (v.pvc.Status.Phase == corev1.ClaimBound)
	if !pvcLags || v.pvc.Annotations[v1alpha1.AnnotationTransferResync] == version {
		return nil
	}
	return annotate(v.pvc, v1alpha1.AnnotationTransferResync, version)
}

// awaitBinding waits until a PVC that has a volume is bound to it.
func awaitBinding(v *volume) *Step {
	if v.pvc == nil || !leadsTo(v.pv, v.spec.UID) ||
		(v.pvc.Status.Phase == corev1.ClaimBound && v.pv.Status.Phase == corev1.VolumeBound) {
		return nil
	}
	if step := resync(v); step != nil {
		return step
	}
	return wait("", "waiting for PVC %s to be bound", v.PVC)
}

// awaitForeignVolume handles a PersistentVolume that somebody else has created under the name of the PVC's. Nothing is
// known about its disk, so only an administrator may delete it. It is then fenced, because a bound volume would stay.
func (p *planner) awaitForeignVolume(v *volume) *Step {
	if v.pv.DeletionTimestamp != nil && isRetain(v.pv) {
		if step := p.fence(v); step != nil {
			return step
		}
	}
	return wait(v1alpha1.ReasonTransferForeignVolume, "somebody else has created PersistentVolume %s, which does not have the "+
		"current data of PVC %s: set its reclaim policy to Retain, and delete it", v.Volume, v.PVC)
}
