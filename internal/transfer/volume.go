package transfer

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	annotationBoundByController = "pv.kubernetes.io/bound-by-controller"
	finalizerPVProtection       = "kubernetes.io/pv-protection"
	finalizerPrefixAttacher     = "external-attacher/"

	// twinCreated is the value of AnnotationTwinState for a volume whose twin PVC is recorded.
	twinCreated = "Created"
)

// volume has the record and the objects of one PVC. An object is nil if it does not exist.
type volume struct {
	*v1alpha1.TransferVolume
	spec v1alpha1.TransferPVC

	pvc, sourcePVC, targetPVC *corev1.PersistentVolumeClaim
	pv                        *corev1.PersistentVolume // has the name of the PVC's volume, whoever created it
	retained, target          *corev1.PersistentVolume
}

// pvc returns a PVC of the spec, or nil if it is gone. Another PVC of that name does not count.
func (p *planner) pvc(spec v1alpha1.TransferPVC) *corev1.PersistentVolumeClaim {
	if pvc := p.facts.PVCs[spec.Name]; pvc != nil && pvc.UID == spec.UID {
		return pvc
	}
	return nil
}

func (p *planner) volumes() []*volume {
	var volumes []*volume
	for _, spec := range p.spec.PVCs {
		record := recordOf(p.status, spec.Name)
		if record == nil {
			continue
		}

		f := p.facts
		v := &volume{
			TransferVolume: record, spec: spec,
			pvc: p.pvc(spec), sourcePVC: f.PVCs[record.SourcePVC], targetPVC: f.PVCs[record.TargetPVC],
			pv: f.Volumes[record.Volume], retained: f.Volumes[record.RetainedVolume],
		}

		if target := f.Volumes[record.TargetVolume]; target != nil && target.UID == record.TargetVolumeUID {
			v.target = target
		}
		volumes = append(volumes, v)
	}

	return volumes
}

func recordOf(status *v1alpha1.VolumeTransferStatus, pvc string) *v1alpha1.TransferVolume {
	if i := slices.IndexFunc(status.Volumes, func(v v1alpha1.TransferVolume) bool { return v.PVC == pvc }); i >= 0 {
		return &status.Volumes[i]
	}
	return nil
}

// each applies f to all volumes. A volume that waits does not delay the requests of the others.
func (p *planner) each(f func(*volume) *Step) func() *Step {
	return func() (waiting *Step) {
		for _, v := range p.volumes() {
			switch step := f(v); {
			case step != nil && step.Kind != Wait:
				return step
			case waiting == nil:
				waiting = step
			}
		}
		return waiting
	}
}

// hasSource reports whether the PVC still has the PersistentVolume that it had at the start.
func (v *volume) hasSource() bool { return v.pv != nil && v.pv.UID == v.VolumeUID }

// SameDisk reports whether two PersistentVolumes name the same storage.
func SameDisk(a, b *corev1.PersistentVolume) bool {
	x := a.Spec.CSI
	y := b.Spec.CSI
	if x != nil && y != nil {
		return x.Driver == y.Driver && x.VolumeHandle == y.VolumeHandle
	}
	return equality.Semantic.DeepEqual(a.Spec.PersistentVolumeSource, b.Spec.PersistentVolumeSource) &&
		equality.Semantic.DeepEqual(a.Spec.NodeAffinity, b.Spec.NodeAffinity)
}

func peerOf(pv *corev1.PersistentVolume) string { return pv.Labels[v1alpha1.LabelPeer] }

func isRetain(pv *corev1.PersistentVolume) bool {
	return pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain
}

// isRetainedBy reports whether a transfer has to restore the reclaim policy of a volume, which may be nil.
func isRetainedBy(pv *corev1.PersistentVolume, transfer string) bool {
	return pv != nil && pv.Annotations[v1alpha1.AnnotationRetainedBy] == transfer
}

// isRemoved reports whether a volume is gone, or only waits for its disk to be detached. A VolumeAttachment keeps the
// name under which the disk was first attached, for as long as any pod on that node uses the disk.
func isRemoved(pv *corev1.PersistentVolume) bool {
	if pv == nil {
		return true
	}

	inUse := pv.Status.Phase == corev1.VolumeBound || slices.Contains(pv.Finalizers, finalizerPVProtection)
	return pv.DeletionTimestamp != nil && isRetain(pv) && !inUse
}

// isReservedFor reports whether the claimRef of a volume names a PVC.
func isReservedFor(pv *corev1.PersistentVolume, namespace, name string) bool {
	ref := pv.Spec.ClaimRef
	return ref != nil && ref.Namespace == namespace && ref.Name == name
}

// leadsTo reports whether the claimRef of a volume, which may be nil, has the UID of a PVC.
func leadsTo(pv *corev1.PersistentVolume, pvc types.UID) bool {
	return pv != nil && pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.UID == pvc
}

func claimRef(namespace, name string, uid types.UID) *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: namespace, Name: name, UID: uid}
}

// originalPolicy returns the reclaim policy that a volume had before any transfer retained it.
func originalPolicy(pv *corev1.PersistentVolume) corev1.PersistentVolumeReclaimPolicy {
	if noted := pv.Annotations[v1alpha1.AnnotationReclaimPolicy]; noted != "" {
		return corev1.PersistentVolumeReclaimPolicy(noted)
	}
	return pv.Spec.PersistentVolumeReclaimPolicy
}

func (p *planner) markRetained(pv *corev1.PersistentVolume, original corev1.PersistentVolumeReclaimPolicy) {
	metav1.SetMetaDataAnnotation(&pv.ObjectMeta, v1alpha1.AnnotationRetainedBy, p.transfer.Name)
	metav1.SetMetaDataAnnotation(&pv.ObjectMeta, v1alpha1.AnnotationReclaimPolicy, string(original))
	pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
}

// retain gives a volume, which may be nil, the policy Retain, and notes its policy in the same write. A volume that an
// earlier transfer has retained stays that transfer's.
func (p *planner) retain(pv *corev1.PersistentVolume) *Step {
	switch {
	case pv == nil:
		return nil
	case pv.Annotations[v1alpha1.AnnotationRetainedBy] == "":
		return patch(pv, func(pv *corev1.PersistentVolume) { p.markRetained(pv, originalPolicy(pv)) })
	case !isRetain(pv):
		return patch(pv, func(pv *corev1.PersistentVolume) {
			pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
		})
	}

	return nil
}

// handOver gives a volume its final reclaim policy, and removes the transfer's marks.
func handOver(pv *corev1.PersistentVolume, policy corev1.PersistentVolumeReclaimPolicy) *Step {
	return patch(pv, func(pv *corev1.PersistentVolume) {
		unmark(pv)
		pv.Spec.PersistentVolumeReclaimPolicy = policy
	})
}

func unmark(pv *corev1.PersistentVolume) {
	delete(pv.Labels, v1alpha1.LabelVolumeTransfer)
	delete(pv.Annotations, v1alpha1.AnnotationRetainedBy)
	delete(pv.Annotations, v1alpha1.AnnotationReclaimPolicy)
	delete(pv.Annotations, v1alpha1.AnnotationOverwrittenBy)
}

// alias returns another PersistentVolume for the disk of pv. It has the labels and annotations of pv, because
// provisioners and the reflector find the disk by them. Other controllers add their own finalizers.
func (p *planner) alias(v *volume, pv *corev1.PersistentVolume, name string, ref *corev1.ObjectReference) *corev1.PersistentVolume {
	out := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: maps.Clone(pv.Labels), Annotations: maps.Clone(pv.Annotations)},
		Spec:       *pv.Spec.DeepCopy(),
	}
	unmark(out)
	delete(out.Annotations, annotationBoundByController)
	delete(out.Annotations, corev1.LastAppliedConfigAnnotation)
	delete(out.Annotations, v1alpha1.AnnotationTransferredBy)
	delete(out.Annotations, v1alpha1.AnnotationUnused)
	if peerOf(pv) != "" {
		out.Finalizers = []string{v1alpha1.FinalizerVolume}
	}

	out.Spec.ClaimRef = ref
	p.markRetained(out, v.ReclaimPolicy)
	return out
}

// install creates the PVC's volume from the disk of pv. transferredBy may be empty.
func (p *planner) install(v *volume, pv *corev1.PersistentVolume, transferredBy string) *Step {
	out := p.alias(v, pv, v.Volume, claimRef(p.spec.Namespace, v.PVC, v.spec.UID))
	if v.pvc != nil {
		out.Spec.StorageClassName = volumes.ClassOf(v.pvc)
	}
	if transferredBy != "" {
		out.Annotations[v1alpha1.AnnotationTransferredBy] = transferredBy
	}
	return &Step{Kind: Create, Object: out}
}

// removeAlias deletes a PersistentVolume and its PVC, and keeps the disk. Either may be nil.
func (p *planner) removeAlias(pv *corev1.PersistentVolume, pvc *corev1.PersistentVolumeClaim) *Step {
	if step := first(func() *Step { return p.retain(pv) }, func() *Step { return removePVC(pvc) }); step != nil {
		return step
	}
	switch {
	case isLive(pv):
		return &Step{Kind: Delete, Object: pv}
	case !isRemoved(pv):
		return awaitDeletion(pv)
	}
	return nil
}

func removePVC(pvc *corev1.PersistentVolumeClaim) *Step {
	switch {
	case pvc == nil:
		return nil
	case pvc.DeletionTimestamp == nil:
		return &Step{Kind: Delete, Object: pvc}
	}
	return wait("", "waiting for the deletion of PVC %s, which stays while a pod mounts it", pvc.Name)
}

// mayBeAttached reports whether a VolumeAttachment has named a volume. Its finalizer stays until the volume is deleted.
func mayBeAttached(pv *corev1.PersistentVolume) bool {
	return slices.ContainsFunc(pv.Finalizers, func(f string) bool { return strings.HasPrefix(f, finalizerPrefixAttacher) })
}

func awaitDeletion(pv *corev1.PersistentVolume) *Step {
	if mayBeAttached(pv) {
		return wait("", "waiting for the disk of PersistentVolume %s to be detached from its node", pv.Name)
	}
	return wait("", "waiting for the deletion of PersistentVolume %s", pv.Name)
}

// awaitReclaim waits until the provisioner has deleted a volume, which may be nil, if its policy says so.
func awaitReclaim(pv *corev1.PersistentVolume) *Step {
	if pv != nil && pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
		return awaitDeletion(pv)
	}
	return nil
}

// twinOf returns the twin PVC of a volume in a peer, or nil if it is missing, unbound or being deleted.
func (p *planner) twinOf(pv *corev1.PersistentVolume) (*corev1.PersistentVolumeClaim, *Step) {
	twins := p.facts.ListTwinPVCs[peerOf(pv)]
	if step := need(twins, Step{Kind: ListTwinPVCs, Peer: peerOf(pv)}); step != nil {
		return nil, step
	}

	for _, twin := range twins.Value {
		if twin.Name == pv.Annotations[v1alpha1.AnnotationTwinName] && pv.Annotations[v1alpha1.AnnotationTwinState] == twinCreated &&
			isLive(twin) && twin.Status.Phase == corev1.ClaimBound {
			return twin, nil
		}
	}
	return nil, nil
}
