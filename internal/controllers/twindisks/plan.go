package twindisks

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// input is the state of one twin and its disk. An object is nil if it does not exist.
type input struct {
	name      cache.ObjectName // of the twin
	twin      *corev1.PersistentVolumeClaim
	pv        *corev1.PersistentVolume // the volume that twin names, or one that records name
	namespace *corev1.Namespace
	peerings  []v1alpha1.Peering
	retained  []corev1.PersistentVolume // all that are retained for the tenant; only needed for a terminating twin
}

// step is at most one write. The zero value does nothing.
type step struct {
	patchPV    *corev1.PersistentVolume // the desired state of input.pv
	patchTwin  *corev1.PersistentVolumeClaim
	createTwin *corev1.PersistentVolumeClaim
	warning    string // for an Event on input.pv
}

func requestsRetention(twin *corev1.PersistentVolumeClaim) bool {
	return metav1.HasAnnotation(twin.ObjectMeta, v1alpha1.AnnotationRetainDisk)
}

func hasFinalizer(twin *corev1.PersistentVolumeClaim) bool {
	return slices.Contains(twin.Finalizers, v1alpha1.FinalizerRetainDisk)
}

// isRecorded reports whether the volume is retained for this twin.
func (in *input) isRecorded() bool {
	return in.pv != nil && in.pv.Labels[v1alpha1.LabelRetainedFor] != "" && recordedTwin(in.pv) == in.name
}

// tenant returns the cluster ID of the disk's tenant, or "". It reads nothing that a tenant can write.
func (in *input) tenant() string {
	switch {
	case in.isRecorded():
		return in.pv.Labels[v1alpha1.LabelRetainedFor]
	case in.namespace != nil:
		return in.namespace.Labels[v1alpha1.LabelTenant]
	}
	return ""
}

// ownsVolume reports whether the volume's claimRef has the UID of the twin, which must exist.
func (in *input) ownsVolume() bool {
	return in.pv != nil && in.pv.Spec.ClaimRef != nil && in.pv.Spec.ClaimRef.UID == in.twin.UID
}

// share returns what the provider shares with the tenant, or nil if the tenant is being removed.
func (in *input) share() *v1alpha1.Share {
	for i := range in.peerings {
		p := &in.peerings[i]
		if p.Spec.ClusterID == in.tenant() && p.DeletionTimestamp == nil && p.Spec.Share != nil {
			return p.Spec.Share
		}
	}
	return nil
}

// isDiscarded reports whether the provider removes the tenant, and has chosen to delete its data.
func (in *input) isDiscarded() bool {
	return in.share() == nil && slices.ContainsFunc(in.peerings, func(p v1alpha1.Peering) bool {
		return p.Spec.ClusterID == in.tenant() && p.Annotations[v1alpha1.AnnotationDiscardVolumes] == "true"
	})
}

// exceedsLimit reports whether the tenant's retained disks, with this one, would exceed its storage limit. No quota
// counts a disk while it has no twin.
func (in *input) exceedsLimit() bool {
	share := in.share()
	if share == nil {
		return false
	}
	limit, bounded := share.Resources[corev1.ResourceStorage]

	var total resource.Quantity
	total.Add(*in.twin.Spec.Resources.Requests.Storage())
	for i := range in.retained {
		total.Add(recordedRequest(&in.retained[i]))
	}
	return bounded && total.Cmp(limit) > 0
}

// plan returns the next step.
func plan(in *input) step {
	switch {
	case in.isRecorded():
		return planRetained(in)
	case in.twin == nil:
		return step{}
	case !requestsRetention(in.twin) || in.tenant() == "" || in.isDiscarded():
		return removeFinalizer(in.twin)
	case in.twin.DeletionTimestamp == nil:
		return addFinalizer(in.twin)
	}

	return planDeleted(in)
}

// planDeleted is plan for a terminating twin whose disk is not retained yet.
func planDeleted(in *input) step {
	switch {
	case in.pv == nil:
		return removeFinalizer(in.twin)
	case !in.ownsVolume() && in.namespace.DeletionTimestamp != nil:
		return removeFinalizer(in.twin)
	case !in.ownsVolume():
		return step{} // a handover has the disk, and its rollback needs the twin
	case in.exceedsLimit():
		return step{warning: fmt.Sprintf("PVC %s stays Terminating, because the retained disks of its tenant would exceed "+
			"share.resources.storage: raise that limit to have the PVC restored", in.name)}
	}

	return step{
		patchPV: withRecord(in.pv, in.twin, in.tenant()),
		warning: fmt.Sprintf("PVC %s was deleted, but has the only current copy of a tenant's data: "+
			"the disk is retained, and the PVC is restored once no pod uses it", in.name),
	}
}

// planRetained is plan for a volume that has a record.
func planRetained(in *input) step {
	ref := in.pv.Spec.ClaimRef
	switch {
	case ref == nil || cache.NewObjectName(ref.Namespace, ref.Name) != in.name:
		return step{patchPV: withoutRecord(in.pv)} // a handover or an administrator has taken the disk
	case in.isDiscarded():
		return step{patchPV: withOriginalPolicy(in.pv)}
	case in.namespace == nil || in.namespace.Labels[v1alpha1.LabelTenant] != in.tenant():
		return step{} // the namespace returns if the tenant still requests it
	case in.twin == nil:
		return planMissingTwin(in)
	case in.twin.Spec.VolumeName != in.pv.Name:
		return supersede(in)
	case !in.ownsVolume():
		pv := in.pv.DeepCopy()
		pv.Spec.ClaimRef.UID = in.twin.UID
		pv.Spec.ClaimRef.ResourceVersion = ""
		return step{patchPV: pv}
	case in.twin.DeletionTimestamp != nil:
		return planTerminatingTwin(in)
	case in.twin.Status.Phase != corev1.ClaimBound || in.pv.Status.Phase != corev1.VolumeBound:
		return step{} // a provisioner deletes a Released volume whatever its claimRef is
	}

	return step{patchPV: withOriginalPolicy(in.pv)}
}

func planTerminatingTwin(in *input) step {
	switch {
	case !requestsRetention(in.twin):
		return step{patchPV: withOriginalPolicy(in.pv)}
	case !isRetain(in.pv):
		return step{patchPV: withRecord(in.pv, in.twin, in.tenant())}
	case len(in.twin.Finalizers) > 1:
		return step{} // while a pod uses the twin, the finalizer tells the consumer that the disk is safe
	}
	return removeFinalizer(in.twin)
}

func planMissingTwin(in *input) step {
	givenUp := !isRetain(in.pv) || in.pv.DeletionTimestamp != nil
	if givenUp || in.namespace.DeletionTimestamp != nil || in.pv.Annotations[recordSuperseded] != "" {
		return step{}
	}
	return step{createTwin: restoredTwin(in.pv)}
}

// supersede marks a disk whose twin's name another PVC has taken. Otherwise the outdated disk could replace the new one
// when that PVC is deleted in turn.
func supersede(in *input) step {
	if in.pv.Annotations[recordSuperseded] != "" {
		return step{}
	}

	pv := in.pv.DeepCopy()
	pv.Annotations[recordSuperseded] = "true"
	return step{patchPV: pv, warning: fmt.Sprintf("PVC %s has another disk now, so this one is not restored: "+
		"if the tenant does not need its data, set its reclaim policy to Delete", in.name)}
}

func addFinalizer(twin *corev1.PersistentVolumeClaim) step {
	if hasFinalizer(twin) {
		return step{}
	}

	twin = twin.DeepCopy()
	twin.Finalizers = append(twin.Finalizers, v1alpha1.FinalizerRetainDisk)
	return step{patchTwin: twin}
}

func removeFinalizer(twin *corev1.PersistentVolumeClaim) step {
	if !hasFinalizer(twin) {
		return step{}
	}

	twin = twin.DeepCopy()
	twin.Finalizers = slices.DeleteFunc(twin.Finalizers, func(f string) bool { return f == v1alpha1.FinalizerRetainDisk })
	return step{patchTwin: twin}
}
