package volumes

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// AnnotationProvisioner is set on a PVC by the PersistentVolume controller.
const AnnotationProvisioner = "volume.kubernetes.io/storage-provisioner"

// DriverOf returns the CSI driver of a volume, or else its provisioner.
func DriverOf(pv *corev1.PersistentVolume) string {
	if pv.Spec.CSI != nil {
		return pv.Spec.CSI.Driver
	}
	return pv.Annotations[AnnotationProvisionedBy]
}

// MountsOnce reports whether a driver's source shows that it cannot give a second pod a read-only mount of a disk in use.
// TopoLVM and Hetzner's driver mount the device again, which Linux refuses. LINSTOR first makes the device read-only, and
// OpenEBS LVM refuses a second mount.
func MountsOnce(driver string) bool {
	return slices.Contains([]string{
		"topolvm.io", "topolvm.cybozu.com", "csi.hetzner.cloud", "linstor.csi.linbit.com", "local.csi.openebs.io",
	}, driver)
}

// UntransferableDriver returns why the volumes of a driver or provisioner must not leave home, or "".
func UntransferableDriver(driver string) string {
	switch {
	case driver == "csi.vsphere.vmware.com" || driver == "kubernetes.io/vsphere-volume":
		return "the driver " + driver + " unregisters a disk when any of its PersistentVolumes is deleted, which an abort does to " +
			"the disk in use: move the data by other means"
	case driver == "kubernetes.io/no-provisioner" || strings.HasPrefix(driver, "local-volume-provisioner"):
		return "static local volumes cannot be transferred, because whatever created the PersistentVolume may create it again: " +
			"move the data by other means"
	}
	return ""
}
