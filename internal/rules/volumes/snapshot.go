package volumes

import (
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Snapshot is a Lister over a fixed set of objects.
type Snapshot struct {
	PVCs    []*corev1.PersistentVolumeClaim
	PVs     []*corev1.PersistentVolume
	Classes []*storagev1.StorageClass
	// VolumeTransfers is optional. Without it, only the annotation of a PVC shows that it is held.
	VolumeTransfers []*v1alpha1.VolumeTransfer
}

// PVC implements Lister.
func (s *Snapshot) PVC(namespace, name string) (*corev1.PersistentVolumeClaim, bool) {
	for _, pvc := range s.PVCs {
		if pvc.Namespace == namespace && pvc.Name == name {
			return pvc, true
		}
	}
	return nil, false
}

// PV implements Lister.
func (s *Snapshot) PV(name string) (metav1.Object, bool) {
	for _, pv := range s.PVs {
		if pv.Name == name {
			return pv, true
		}
	}
	return nil, false
}

// StorageClasses implements Lister.
func (s *Snapshot) StorageClasses() []*storagev1.StorageClass { return s.Classes }

// Transfers implements Lister.
func (s *Snapshot) Transfers(namespace string) (found []*v1alpha1.VolumeTransfer) {
	for _, t := range s.VolumeTransfers {
		if t.Spec.Namespace == namespace {
			found = append(found, t)
		}
	}
	return found
}
