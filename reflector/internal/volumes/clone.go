package volumes

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// cloneSource is the volume that a PVC is cloned from.
type cloneSource struct {
	pv      *corev1.PersistentVolume
	backing *corev1.PersistentVolumeClaim // holds the data of pv: its twin, or the backing PVC at home
}

func hasDataSource(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc.Spec.DataSource != nil || pvc.Spec.DataSourceRef != nil
}

// sourceName returns the PVC that a PVC with a data source is cloned from. Other sources exist only in the user's
// namespace at home, where neither a twin nor a backing PVC can refer to them.
func sourceName(pvc *corev1.PersistentVolumeClaim) (string, error) {
	ref := pvc.Spec.DataSourceRef
	from := pvc.Spec.DataSource
	if ref == nil {
		ref = &corev1.TypedObjectReference{APIGroup: from.APIGroup, Kind: from.Kind, Name: from.Name}
	}
	if ptr.Deref(ref.APIGroup, "") != "" || ref.Kind != core.PVCKind {
		return "", fmt.Errorf("this StorageClass cannot fill a volume from %s %s: use a StorageClass of home for that", ref.Kind, ref.Name)
	}
	if namespace := ptr.Deref(ref.Namespace, ""); namespace != "" && namespace != pvc.Namespace {
		return "", fmt.Errorf("this StorageClass cannot clone PVC %s/%s from another namespace: use a StorageClass of home for that",
			namespace, ref.Name)
	}

	return ref.Name, nil
}

// checkCloneable returns why the backing PVC of the named source cannot be cloned. Only CSI drivers clone. Other
// provisioners, whose names contain a slash, ignore the data source and provision an empty volume.
func checkCloneable(name string, backing *corev1.PersistentVolumeClaim) error {
	if backing == nil || backing.Status.Phase != corev1.ClaimBound || backing.DeletionTimestamp != nil {
		return fmt.Errorf("the volume of source PVC %s is not available: see the Events of that PVC", name)
	}
	if provisioner := backing.Annotations[AnnotationProvisioner]; provisioner == "" || strings.Contains(provisioner, "/") {
		return fmt.Errorf("source PVC %s cannot be cloned, because no CSI driver provisioned its volume: copy the data with a pod instead", name)
	}
	return nil
}

// cloneSourceOf finds the source of a PVC that has a data source. The error is a message for the user.
func (c *Controller) cloneSourceOf(pvc *corev1.PersistentVolumeClaim) (*cloneSource, error) {
	name, err := sourceName(pvc)
	if err != nil {
		return nil, err
	}

	source, ok := c.pvcs.Local.Get(pvc.Namespace, name)
	if !ok || source.Status.Phase != corev1.ClaimBound {
		return nil, fmt.Errorf("source PVC %s does not exist or is not bound yet", name)
	}

	pv := c.volumeOf(source)
	if pv == nil {
		return nil, fmt.Errorf("source PVC %s has a StorageClass of home: give the clone the same StorageClass", name)
	}

	backing := c.backingPVC(pv)
	if peerOf(pv) != "" && namespaceOf(pv) != pvc.Namespace {
		backing = nil
	}
	if err := checkCloneable(name, backing); err != nil {
		return nil, err
	}
	return &cloneSource{pv, backing}, nil
}

// apply makes spec a clone of the source. Clones have the StorageClass of their source, so that the same driver serves
// both.
func (c *cloneSource) apply(spec *corev1.PersistentVolumeClaimSpec) {
	spec.StorageClassName = c.backing.Spec.StorageClassName
	spec.DataSource = &corev1.TypedLocalObjectReference{Kind: core.PVCKind, Name: c.backing.Name}
}
