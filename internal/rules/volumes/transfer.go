package volumes

import (
	"crypto/sha256"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TransferOf returns the VolumeTransfer in progress that moves a PVC, or nil.
func TransferOf(l Lister, pvc *corev1.PersistentVolumeClaim) *v1alpha1.VolumeTransfer {
	isPVC := func(p v1alpha1.TransferPVC) bool { return p.Name == pvc.Name && p.UID == pvc.UID }
	for _, t := range l.Transfers(pvc.Namespace) {
		if t.Status.Phase.IsInProgress() && slices.ContainsFunc(t.Spec.PVCs, isPVC) {
			return t
		}
	}
	return nil
}

// TransferredTo returns the peer to which a transfer has moved a volume, and the namespace that the data belongs to.
// Both are empty for other volumes. They are read from the PersistentVolume, which namespace users cannot write.
func TransferredTo(pv metav1.Object) (peer, namespace string) {
	annotations := pv.GetAnnotations()
	peer = pv.GetLabels()[v1alpha1.LabelPeer]
	if peer == "" || annotations[v1alpha1.AnnotationTransferredBy] == "" {
		return "", ""
	}
	return peer, annotations[v1alpha1.AnnotationOriginNamespace]
}

// IsNewOrdinal reports whether a volume is in a peer only because its StatefulSet has migrated there. Like a transferred
// volume, it is the only copy of data whose owner has not chosen Spillway's StorageClass.
func IsNewOrdinal(pv metav1.Object) bool {
	_, redirected := pv.GetAnnotations()[v1alpha1.AnnotationOriginalClass]
	return redirected && pv.GetLabels()[v1alpha1.LabelVolumeTransfer] == ""
}

// UntransferablePVC returns why no transfer can move a PVC, or "". The message does not name the PVC.
func UntransferablePVC(pvc *corev1.PersistentVolumeClaim) string {
	if mode := pvc.Spec.VolumeMode; mode != nil && *mode == corev1.PersistentVolumeBlock {
		return "it has volumeMode Block, and only file systems are copied: move its data by other means"
	}

	for _, mode := range pvc.Spec.AccessModes {
		if mode == corev1.ReadWriteMany || mode == corev1.ReadOnlyMany {
			return fmt.Sprintf("it has the access mode %s, so it may have users that cannot be stopped: move its data by other means", mode)
		}
	}

	if slices.ContainsFunc(pvc.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == "Pod" }) {
		return "it belongs to a pod, and is deleted with it: wait until it is gone, or use a PVC that outlives the pod"
	}
	return ""
}

// UntransferableVolume is UntransferablePVC for the volume of a PVC.
func UntransferableVolume(pv metav1.Object) string {
	if peer, managed := pv.GetLabels()[v1alpha1.LabelPeer]; managed && peer == "" {
		return "Spillway provisioned its volume at home, and cannot transfer a backing PVC: move its data by other means"
	}
	if pv.GetAnnotations()[AnnotationProvisionedBy] == "" {
		return "no provisioner made its PersistentVolume, so whoever did may restore the old one: move its data by other means"
	}
	return ""
}

// holder returns the name of the VolumeTransfer that is switching the volume of a PVC, or "". pv may be nil. The
// annotation alone is not enough: a user may remove it, and its removal may be seen before the new volume is.
func holder(l Lister, pvc *corev1.PersistentVolumeClaim, pv metav1.Object) string {
	if name := pvc.Annotations[v1alpha1.AnnotationTransferHold]; name != "" {
		return name
	}
	t := TransferOf(l, pvc)
	lacksVolume := t != nil && (pv == nil || pvc.Status.Phase == corev1.ClaimLost)
	isCommitted := t != nil && t.Status.Phase.IsCommitted()
	if lacksVolume || (isCommitted && pv.GetAnnotations()[v1alpha1.AnnotationTransferredBy] != t.Name) {
		return t.Name
	}
	return ""
}

// checkTransferred returns the verdict on a PVC whose volume is being switched, or was placed by a transfer or a
// Migration. It returns false for other PVCs. pv may be nil.
func (c checker) checkTransferred(pvc *corev1.PersistentVolumeClaim, pv metav1.Object) (Verdict, bool) {
	if name := holder(c.lister, pvc, pv); name != "" {
		v := c.verdict(Held, "is on hold while VolumeTransfer "+name+" switches its volume",
			"wait, or see kubectl describe volumetransfer "+name)
		v.Transfer = name
		return v, true
	}

	if pv == nil {
		return Verdict{}, false
	}

	name := pv.GetAnnotations()[v1alpha1.AnnotationTransferredBy]
	peer := pv.GetLabels()[v1alpha1.LabelPeer]
	_, redirected := pvc.Annotations[v1alpha1.AnnotationOriginalClass]
	const advice = "run the pod there, or move both with spillway migrate --volumes"
	var v Verdict
	switch {
	case name != "" && peer == "":
		v = c.verdict(CannotFollow, "has its volume at home, where VolumeTransfer "+name+" moved it", advice)
	case name != "":
		v = c.verdict(BoundInPeer, fmt.Sprintf("has its volume in peer %s, where VolumeTransfer %s moved it", peer, name), advice)
	case redirected && peer != "":
		v = c.verdict(BoundInPeer, "has its volume in peer "+peer+", where its StatefulSet has migrated", advice)
	default:
		return Verdict{}, false
	}

	v.Peer = peer
	v.Transfer = name
	v.Migrated = true
	v.Since = pv.GetCreationTimestamp().Time
	return v, true
}

// MoverName returns the name of the objects of one of a transfer's movers. It is derived from the transfer's UID, so that
// it is short and no earlier object has it.
func MoverName(t *v1alpha1.VolumeTransfer, role string) string {
	sum := sha256.Sum256([]byte(t.UID))
	return fmt.Sprintf("spillway-%s-%x", role, sum[:6])
}

// RoleHolder is the role of the mover that marks the node which is reserved for the workload's next pod.
const RoleHolder = "holder"
