package volumes

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// twinState says whether the twin PVC of a PersistentVolume may hold data.
type twinState string

const (
	// twinUnrecorded is the state of volumes from earlier releases. Their twin may hold data.
	twinUnrecorded twinState = ""
	// twinPending is the only state in which a twin is created. No pod starts in it.
	twinPending twinState = "Pending"
	// twinCreated means that the twin may hold data. If it disappears, the volume is lost.
	twinCreated twinState = "Created"
	// twinReplacing means that the twin is unbound, and is being deleted because the user has corrected its StorageClass.
	twinReplacing twinState = "Replacing"
	// twinEphemeral marks a generic ephemeral volume. The peer creates its PVC for the twin of the pod.
	twinEphemeral twinState = "Ephemeral"
)

func stateOf(pv *corev1.PersistentVolume) twinState {
	return twinState(pv.Annotations[v1alpha1.AnnotationTwinState])
}

// volumeID identifies the data of a volume. It is the UID of the PVC that the volume was provisioned for, and the origin
// UID of its twin or backing PVC. A transfer copies it to volumes with other names.
func volumeID(pv *corev1.PersistentVolume) types.UID {
	if pv.Spec.CSI == nil || pv.Spec.CSI.Driver != csiDriver {
		return cmp.Or(core.OriginUID(pv), pvcUID(pv.Name)) // earlier releases did not annotate volumes at home
	}
	return cmp.Or(core.OriginUID(pv), pvcUID(pv.Spec.CSI.VolumeHandle))
}

// backingName returns the name of the backing PVC of a volume at home.
func backingName(pv *corev1.PersistentVolume) string { return volumeName(volumeID(pv)) }

// volumeIDs returns the origin UIDs that the twin of a volume may have, best first. Earlier releases gave a retained
// volume a second twin when it was bound to another PVC, and pods have written to that one since.
func volumeIDs(pv *corev1.PersistentVolume) []types.UID {
	id := volumeID(pv)
	bound := claimRef(pv).UID
	if stateOf(pv) == twinUnrecorded && bound != "" && bound != id {
		return []types.UID{bound, id}
	}
	return []types.UID{id}
}

// namespaceOf returns the namespace at home whose tenant namespace has, or will have, the twin of a volume.
func namespaceOf(pv *corev1.PersistentVolume) string {
	if stateOf(pv) == twinPending {
		return claimRef(pv).Namespace
	}
	return cmp.Or(pv.Annotations[v1alpha1.AnnotationOriginNamespace], claimRef(pv).Namespace)
}

// classOf returns the StorageClass of a volume at its peer; empty for the peer's default.
func classOf(pv *corev1.PersistentVolume) string {
	if class, corrected := pv.Annotations[v1alpha1.KeyRemoteClass]; corrected || pv.Spec.CSI == nil {
		return class
	}
	return pv.Spec.CSI.VolumeAttributes[v1alpha1.KeyRemoteClass]
}

// ephemeralOwner returns the pod that a PVC may be a generic ephemeral volume of, or nil. Only the pod's spec can confirm
// it: pods own ordinary PVCs too, as Spark's driver does.
func ephemeralOwner(pvc *corev1.PersistentVolumeClaim) *metav1.OwnerReference {
	owner := metav1.GetControllerOf(pvc)
	if owner == nil || owner.Kind != "Pod" || !strings.HasPrefix(pvc.Name, owner.Name+"-") {
		return nil
	}
	return owner
}

// isClassCorrectable reports whether a volume has no data yet, so that its StorageClass at the peer can still change.
// A twin that is being restored may be unbound although there is data.
func isClassCorrectable(pv *corev1.PersistentVolume, twin *corev1.PersistentVolumeClaim) bool {
	if isFromTransfer(pv) {
		return false // its PVC does not name its class
	}
	if twin == nil {
		return stateOf(pv) == twinPending
	}
	return stateOf(pv) == twinCreated && isEmpty(twin) && string(twin.UID) == pv.Annotations[v1alpha1.AnnotationTwinUID]
}

// isEmpty reports whether a PVC is unbound and is not being restored or cloned.
func isEmpty(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc.Spec.VolumeName == "" && !hasDataSource(pvc)
}

// planRecord returns the annotations to set on a volume, or nil. twin is nil if the peer has none. namespace is the
// namespace at home that the twin belongs to, and class is the StorageClass that the user asks for now.
func planRecord(pv *corev1.PersistentVolume, twin *corev1.PersistentVolumeClaim, namespace, class string) map[string]string {
	state := stateOf(pv)
	switch {
	case isClassCorrectable(pv, twin) && class != classOf(pv):
		return map[string]string{v1alpha1.AnnotationTwinState: string(twinReplacing), v1alpha1.KeyRemoteClass: class}
	case twin == nil && state == twinReplacing:
		return map[string]string{v1alpha1.AnnotationTwinState: string(twinPending)}
	case twin == nil || twin.DeletionTimestamp != nil:
		return nil
	case state == twinCreated || (state == twinReplacing && isEmpty(twin)):
		return nil
	}

	return map[string]string{
		v1alpha1.AnnotationTwinState: string(twinCreated), v1alpha1.AnnotationTwinName: twin.Name,
		v1alpha1.AnnotationTwinUID:   string(twin.UID),
		v1alpha1.AnnotationOriginUID: string(core.OriginUID(twin)), v1alpha1.AnnotationOriginNamespace: namespace,
	}
}
