package reflectortest

import (
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Gigabytes returns a storage quantity of n GiB.
func Gigabytes(n int64) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(n<<30, resource.BinarySI)}
}

// PendingPVC returns the PVC shop/data of class spillway. node is the selected node, and may be empty.
func PendingPVC(node string) *corev1.PersistentVolumeClaim {
	class := "spillway"
	pvc := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Name: "data", Namespace: "shop", UID: "c1",
			Annotations: map[string]string{"volume.kubernetes.io/storage-provisioner": v1alpha1.VolumeProvisioner},
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: &class, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: Gigabytes(1)},
		},
		Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimPending},
	}

	if node != "" {
		pvc.Annotations["volume.kubernetes.io/selected-node"] = node
	}
	return pvc
}

// VolumeClass returns the StorageClass spillway.
func VolumeClass(parameters map[string]string) *storagev1.StorageClass {
	mode := storagev1.VolumeBindingWaitForFirstConsumer
	policy := corev1.PersistentVolumeReclaimDelete
	return &storagev1.StorageClass{
		ObjectMeta: metav1.ObjectMeta{Name: "spillway"}, Provisioner: v1alpha1.VolumeProvisioner, VolumeBindingMode: &mode,
		ReclaimPolicy: &policy, Parameters: parameters,
	}
}

// NewNode returns a virtual node of a peer, or a real node if peer is empty.
func NewNode(name, peer string) *corev1.Node {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{}}}
	if peer != "" {
		n.Labels[v1alpha1.LabelPeer] = peer
	}
	return n
}
