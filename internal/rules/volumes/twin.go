package volumes

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// KeepsDisk reports whether a PVC of a tenant is not being deleted, or is to be restored with its disk.
func KeepsDisk(twin *corev1.PersistentVolumeClaim) bool {
	return twin.DeletionTimestamp == nil || metav1.HasAnnotation(twin.ObjectMeta, v1alpha1.AnnotationRetainDisk)
}

// HasOnlyCopy reports whether a tenant says that a PVC has the only current copy of data that it still needs.
func HasOnlyCopy(twin *corev1.PersistentVolumeClaim) bool {
	return KeepsDisk(twin) && twin.Annotations[v1alpha1.AnnotationTransferredBy] != ""
}
