package volumes

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// The provider retains the disk of a transferred volume, and restores its twin, if anything but home deletes that twin.
// This file has home's part; package twindisks has the provider's.

// Reasons of Events on a PVC.
const (
	ReasonVolumeRetained = "VolumeRetained" // the twin was deleted, and the provider keeps its disk; also on waiting pods
	ReasonVolumeRestored = "VolumeRestored" // the provider has created the twin again
)

// restoreTimeout is how long a released volume waits for a twin that the provider is restoring, in order to delete it.
const restoreTimeout = 2 * time.Minute

func requestsRetention(twin *corev1.PersistentVolumeClaim) bool {
	return metav1.HasAnnotation(twin.ObjectMeta, v1alpha1.AnnotationRetainDisk)
}

func isRestored(twin *corev1.PersistentVolumeClaim) bool {
	return metav1.HasAnnotation(twin.ObjectMeta, v1alpha1.AnnotationRestoredFrom)
}

// withoutRetention returns a copy of twin whose deletion frees the disk.
func withoutRetention(twin *corev1.PersistentVolumeClaim) *corev1.PersistentVolumeClaim {
	out := twin.DeepCopy()
	out.ManagedFields = nil
	delete(out.Annotations, v1alpha1.AnnotationRetainDisk)

	// The provider may have to restore the reclaim policy of a twin that was deleted before. Other deletions need not wait
	// for the provider's controller.
	if twin.DeletionTimestamp == nil && !isRestored(twin) {
		out.Finalizers = slices.DeleteFunc(out.Finalizers, func(f string) bool { return f == v1alpha1.FinalizerRetainDisk })
	}
	return out
}

// twinDeletion returns the value of AnnotationTwinDeleted for a volume, or "". twin may be nil.
func twinDeletion(pv *corev1.PersistentVolume, twin *corev1.PersistentVolumeClaim) string {
	switch {
	case markOf(pv) == "" || stateOf(pv) != twinCreated:
		return ""
	case twin == nil && pv.Annotations[v1alpha1.AnnotationTwinDeleted] == v1alpha1.DiskRetained:
		return v1alpha1.DiskRetained
	case twin == nil:
		return v1alpha1.DiskAtRisk
	case twin.DeletionTimestamp == nil:
		return ""
	case requestsRetention(twin) && slices.Contains(twin.Finalizers, v1alpha1.FinalizerRetainDisk):
		return v1alpha1.DiskRetained
	}

	return v1alpha1.DiskAtRisk
}

// planDeletionRecord returns the patch for the annotations in which a volume records that its twin was deleted or
// restored. The patch is empty if they are up to date.
func planDeletionRecord(pv *corev1.PersistentVolume, twin *corev1.PersistentVolumeClaim) (annotations jsonObject, restored bool) {
	annotations = jsonObject{}
	switch deletion := twinDeletion(pv, twin); deletion {
	case pv.Annotations[v1alpha1.AnnotationTwinDeleted]:
	case "":
		annotations[v1alpha1.AnnotationTwinDeleted] = nil
	default:
		annotations[v1alpha1.AnnotationTwinDeleted] = deletion
	}

	restored = twin != nil && isRestored(twin) && string(twin.UID) != pv.Annotations[v1alpha1.AnnotationTwinUID]
	if restored {
		annotations[v1alpha1.AnnotationTwinUID] = string(twin.UID)
	}
	return annotations, restored
}

// deletedTwinError says why no new pod can mount a volume whose twin is terminating or gone.
func deletedTwinError(pv *corev1.PersistentVolume, twin *corev1.PersistentVolumeClaim) error {
	retained := twinDeletion(pv, twin) == v1alpha1.DiskRetained
	switch {
	case retained && twin != nil:
		return core.RejectionErrorf(ReasonVolumeRetained, "the PVC that holds its data there was deleted, and the provider retains "+
			"the disk: restart the pod that mounts it, and the provider restores that PVC")
	case retained:
		return core.RejectionErrorf(ReasonVolumeRetained, "the PVC that held its data there was deleted, and the provider retains "+
			"the disk: if that PVC does not return within a minute, ask the provider for the Events of its PersistentVolume")
	case twin != nil:
		return core.RejectionErrorf(ReasonVolumeLost,
			"the provider is deleting the PVC that holds its data: copy the data while a pod still mounts it")
	case markOf(pv) != "":
		// Home may have missed a short termination, and an empty volume would take the place of the retained disk.
		return core.RejectionErrorf(ReasonVolumeLost, "the PVC that held its data there is gone: "+
			"if it does not return within a minute, ask the provider whether it has retained the disk")
	}

	return core.RejectionErrorf(ReasonVolumeLost, "the PVC that held its data there is gone: have the provider restore it, "+
		"or start with an empty volume: kubectl annotate pv %s --overwrite %s=%s", pv.Name, v1alpha1.AnnotationTwinState, twinPending)
}

// restoreWait returns how much longer a released volume without a twin is kept. When a pod and its PVC are deleted
// together, the provider restores the twin just then, and without the volume nothing would delete that twin.
func restoreWait(pv *corev1.PersistentVolume, now time.Time) time.Duration {
	released := pv.Status.LastPhaseTransitionTime
	if released == nil || pv.Annotations[v1alpha1.AnnotationTwinDeleted] == "" {
		return 0
	}
	return max(0, released.Add(restoreTimeout).Sub(now))
}
