package status

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// addDeletedTwins reports the migrated PVCs whose twins were deleted in a peer, filtered by peer unless it is empty.
func (o *Overview) addDeletedTwins(pvs []*corev1.PersistentVolume, peer string) {
	for _, pv := range pvs {
		pvc := migratedPVC(pv)
		location := pv.Labels[v1alpha1.LabelPeer]
		if pvc == nil || pv.Status.Phase != corev1.VolumeBound || (peer != "" && peer != location) {
			continue
		}

		subject := "PVC " + pvc.Namespace + "/" + pvc.Name
		details := "For details: " + o.flags.Kubectl("-n", pvc.Namespace, "describe pvc", pvc.Name)
		switch pv.Annotations[v1alpha1.AnnotationTwinDeleted] {
		case v1alpha1.DiskRetained:
			o.DeletedTwins = append(o.DeletedTwins, newProblem(SeverityWarning, subject,
				"Its twin was deleted in "+location+", which retains the disk, and restores the twin once no pod uses it.",
				"Restart the pod that mounts it, and keep the PVC. "+details))
		case v1alpha1.DiskAtRisk:
			o.DeletedTwins = append(o.DeletedTwins, newProblem(SeverityError, subject,
				"Its twin was deleted in "+location+", and the disk may not be retained.",
				"If a pod still mounts it, keep that pod running, and copy the data. Ask the provider to retain the disk. "+details))
		}
	}
}
