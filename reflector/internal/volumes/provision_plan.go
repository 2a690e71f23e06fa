package volumes

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	homevolumes "github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

const (
	AnnotationProvisioner  = homevolumes.AnnotationProvisioner
	AnnotationSelectedNode = "volume.kubernetes.io/selected-node" // set on a PVC by the scheduler
	// on a volume; makes the PersistentVolume controller leave deletion to us
	annotationProvisionedBy = "pv.kubernetes.io/provisioned-by"

	// csiDriver is the CSI driver of volumes in a peer. No node has it, so no kubelet mounts them. The chart's
	// CSIDriver sets attachRequired to false; otherwise a pod that is forced onto a real node would get a
	// VolumeAttachment that is never served. A local volume would suit the scheduler too, but its path may exist on a
	// real node, and it has no field for the StorageClass.
	csiDriver = "volumes.spillway.dev"

	// Reasons of Events on PVCs, as Kubernetes' provisioners and resizers use them.
	ReasonProvisioningFailed = "ProvisioningFailed"
	reasonResizeFailed       = "VolumeResizeFailed"
	// ReasonClonedAtSource is the Event reason for a clone that is not provisioned on the node that the scheduler has
	// selected.
	ReasonClonedAtSource = "ClonedAtSource"

	// backingTimeout is how long a backing PVC may stay unbound before the user gets an Event.
	backingTimeout = 30 * time.Second
)

// volumeStepKind is the next action for provisioning a volume.
type volumeStepKind string

const (
	volumeNone          volumeStepKind = "none"                   // nothing, or something else must happen first
	volumeCreate        volumeStepKind = "create"                 // create the volume
	volumeCreateBacking volumeStepKind = "create backing PVC for" // create the backing PVC at home
	volumeDeleteBacking volumeStepKind = "delete backing PVC for" // delete the backing PVC, which is unbound and outdated
	volumeReschedule    volumeStepKind = "reschedule"             // the node is gone or unsuitable: let the scheduler choose again
	volumeReport        volumeStepKind = "report"                 // the user must act
)

type volumeStep struct {
	kind         volumeStepKind
	pv           *corev1.PersistentVolume      // volumeCreate
	backing      *corev1.PersistentVolumeClaim // volumeCreateBacking, volumeDeleteBacking
	reason       string                        // reason of a Warning Event on the PVC; may be empty
	message      string                        // message of that Event
	requeueAfter time.Duration                 // when to reconcile again; 0 for never
}

// provisionInput is the input of planVolume.
type provisionInput struct {
	pvc         *corev1.PersistentVolumeClaim
	class       *storagev1.StorageClass // the class of pvc
	policyClass string                  // the peer's class according to a policy; may be empty
	node        *corev1.Node            // the selected node; nil if it is gone
	// refusal is why the namespace may have no volume in the target peer; empty if it may.
	refusal string
	// The following fields are for volumes at home. localClass is nil if there is none or it is no longer needed.
	// backingVolume is nil until backing is bound.
	backingNamespace string
	localClass       *storagev1.StorageClass
	backing          *corev1.PersistentVolumeClaim
	backingVolume    *corev1.PersistentVolume

	clone     *cloneSource // what the PVC is cloned from; may be nil
	cloneErr  error        // why the PVC has a data source and clone is nil
	ephemeral bool         // the PVC belongs to a generic ephemeral volume
	now       time.Time    // on the API server's clock
}

// needsVolume reports whether a PVC waits for a volume of Spillway's provisioner.
func needsVolume(pvc *corev1.PersistentVolumeClaim) bool {
	if pvc == nil || pvc.DeletionTimestamp != nil {
		return false
	}
	return pvc.Spec.VolumeName == "" && usesOurProvisioner(pvc) && pvc.Spec.StorageClassName != nil
}

// planVolume returns the next step for a PVC that needs a volume and has none.
func planVolume(in provisionInput) volumeStep {
	if in.backing != nil {
		return planBacking(in)
	}
	if err := checkSupported(in); err != nil {
		return reportFailure("%v", err)
	}

	switch {
	case in.pvc.Annotations[AnnotationSelectedNode] == "":
		if m := in.class.VolumeBindingMode; m != nil && *m == storagev1.VolumeBindingWaitForFirstConsumer {
			return volumeStep{kind: volumeNone}
		}
		return reportFailure("StorageClass %s must have volumeBindingMode WaitForFirstConsumer: the volume is created where its first pod is scheduled",
			in.class.Name)
	case in.node == nil:
		return volumeStep{kind: volumeReschedule}
	}

	peer := targetPeer(in)
	switch {
	case peer == "" && in.node.Labels[v1alpha1.LabelPeer] != "":
		step := reportFailure("the source PVC is at home and can be cloned only there, but the pod was scheduled to %s: run the pod at home", in.node.Name)
		step.kind = volumeReschedule
		return step
	case peer == "":
		return planAtHome(in)
	case in.refusal != "":
		return reportFailure("no volume is created at peer %s: %s", peer, in.refusal)
	}

	step := volumeStep{kind: volumeCreate, pv: remoteVolume(in, peer)}
	if peer != in.node.Labels[v1alpha1.LabelPeer] {
		step.reason = ReasonClonedAtSource
		step.message = fmt.Sprintf("the clone cannot be created for node %s: it is created at peer %s, where its source is, and its pods must run there",
			in.node.Name, peer)
	}
	return step
}

// checkSupported returns an error if a PVC requests something that no node can provide. Provisioning an empty volume
// instead would be wrong.
func checkSupported(in provisionInput) error {
	named := in.pvc.Annotations[v1alpha1.KeyRemoteClass]
	switch {
	case in.cloneErr != nil:
		return in.cloneErr
	case in.pvc.Spec.Selector != nil:
		return errors.New("no volume is provisioned for a PVC with a selector: make a matching PersistentVolume available, or remove the selector")
	case ptr.Deref(in.pvc.Spec.VolumeAttributesClassName, "") != "":
		return errors.New("this StorageClass does not support volumeAttributesClassName: create the PVC without it")
	case in.clone != nil && peerOf(in.clone.pv) != "" && named != "" && named != remoteClass(in):
		return fmt.Errorf("a clone has the StorageClass of its source, %s: remove the annotation %s", remoteClass(in),
			v1alpha1.KeyRemoteClass)
	}

	return nil
}

// targetPeer returns where the volume is provisioned; empty for home. A clone is provisioned where its source is. If the
// scheduler has chosen another place, it notices the node affinity of the volume and schedules the pod again.
func targetPeer(in provisionInput) string {
	if in.clone != nil {
		return peerOf(in.clone.pv)
	}
	return in.node.Labels[v1alpha1.LabelPeer]
}

// remoteVolume returns the PersistentVolume that stands for a volume in a peer.
func remoteVolume(in provisionInput, peer string) *corev1.PersistentVolume {
	pv := newVolume(in)
	pv.Labels[v1alpha1.LabelPeer] = peer
	pv.Annotations[v1alpha1.AnnotationTwinState] = string(twinPending)
	if in.ephemeral {
		pv.Annotations[v1alpha1.AnnotationTwinState] = string(twinEphemeral)
	}
	if class, redirected := in.pvc.Annotations[v1alpha1.AnnotationOriginalClass]; redirected {
		pv.Annotations[v1alpha1.AnnotationOriginalClass] = class
	}

	attributes := map[string]string{}
	if class := remoteClass(in); class != "" {
		attributes[v1alpha1.KeyRemoteClass] = class
	}

	pv.Spec.PersistentVolumeSource.CSI = &corev1.CSIPersistentVolumeSource{
		Driver: csiDriver, VolumeHandle: pv.Name, VolumeAttributes: attributes,
	}
	pv.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{ // a peer may have several nodes
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{{
			Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpIn, Values: []string{peer},
		}}}},
	}}
	return pv
}

// remoteClass returns the StorageClass of the volume at the peer, or "" for the peer's default.
func remoteClass(in provisionInput) string {
	if in.clone != nil {
		return ptr.Deref(in.clone.backing.Spec.StorageClassName, "")
	}
	return cmp.Or(in.pvc.Annotations[v1alpha1.KeyRemoteClass], in.policyClass, in.class.Parameters[v1alpha1.KeyRemoteClass])
}

// planAtHome handles a first pod on a real node. A backing PVC of an ordinary class provides the storage, and our
// volume exposes it under our class.
func planAtHome(in provisionInput) volumeStep {
	switch {
	case in.clone != nil: // a clone has the class of its source
	case in.backingNamespace == "" || in.localClass == nil:
		return reportFailure("node %s is at home, and no StorageClass for volumes there is known: mark one as default, "+
			"or name one in parameter %s of StorageClass %s", in.node.Name, v1alpha1.KeyLocalClass, in.class.Name)
	case needsSchedulerBinding(in.localClass):
		return reportFailure("node %s is at home, where volumes of StorageClass %s are provisioned manually and bound by the scheduler: name another "+
			"in parameter %s of StorageClass %s", in.node.Name, in.localClass.Name, v1alpha1.KeyLocalClass, in.class.Name)
	}
	return volumeStep{kind: volumeCreateBacking, backing: newBackingPVC(in)}
}

// planBacking decides the next step for a PVC that has a backing PVC at home.
func planBacking(in provisionInput) volumeStep {
	selected := in.pvc.Annotations[AnnotationSelectedNode]
	backingNode := in.backing.Annotations[AnnotationSelectedNode]
	class := ptr.Deref(in.backing.Spec.StorageClassName, "")
	switch {
	case in.backing.DeletionTimestamp != nil:
		return volumeStep{kind: volumeNone}
	case in.backingVolume != nil:
		return volumeStep{kind: volumeCreate, pv: localVolume(in)}
	case in.backing.Spec.VolumeName != "":
		return volumeStep{kind: volumeNone} // it is being bound
	case selected != "" && (backingNode == "" || in.node == nil):
		return volumeStep{kind: volumeReschedule} // a provisioner removes the annotation when it cannot serve that node
	case selected == "" || selected != backingNode:
		return volumeStep{kind: volumeDeleteBacking, backing: in.backing}
	case isEmpty(in.backing) && in.localClass != nil && in.localClass.Name != class:
		return volumeStep{kind: volumeDeleteBacking, backing: in.backing}
	}

	if left := in.backing.CreationTimestamp.Add(backingTimeout).Sub(in.now); left > 0 {
		return volumeStep{kind: volumeNone, requeueAfter: left}
	}

	return reportFailure("StorageClass %s has not provisioned the backing PVC yet: see kubectl -n %s describe pvc %s",
		class, in.backing.Namespace, in.backing.Name)
}

// localVolume returns a second PersistentVolume for the storage of a bound backing PVC.
func localVolume(in provisionInput) *corev1.PersistentVolume {
	pv := newVolume(in)
	pv.Labels[v1alpha1.LabelPeer] = ""
	pv.Annotations[v1alpha1.AnnotationOriginUID] = string(in.pvc.UID)
	pv.Spec.PersistentVolumeSource = *in.backingVolume.Spec.PersistentVolumeSource.DeepCopy()
	pv.Spec.NodeAffinity = excludeVirtualNodes(in.backingVolume.Spec.NodeAffinity)
	pv.Spec.MountOptions = in.backingVolume.Spec.MountOptions
	pv.Spec.Capacity = in.backingVolume.Spec.Capacity
	return pv
}

// defaultClass returns the default StorageClass, ignoring Spillway's own, or nil. Of several defaults the newest wins,
// as in the API server.
func defaultClass(classes []storagev1.StorageClass) (newest *storagev1.StorageClass) {
	for i := range classes {
		c := &classes[i]
		if c.Annotations["storageclass.kubernetes.io/is-default-class"] != "true" || c.Provisioner == v1alpha1.VolumeProvisioner {
			continue
		}
		if newest == nil || newest.CreationTimestamp.Before(&c.CreationTimestamp) {
			newest = c
		}
	}
	return newest
}

// needsSchedulerBinding reports whether volumes of a class are bound only to PVCs that a pod uses. No pod uses a
// backing PVC.
func needsSchedulerBinding(class *storagev1.StorageClass) bool {
	m := class.VolumeBindingMode
	return class.Provisioner == "kubernetes.io/no-provisioner" && m != nil && *m == storagev1.VolumeBindingWaitForFirstConsumer
}

// excludeVirtualNodes adds a requirement for a real node to affinity. Storage that every node of home reaches is still
// not reachable from a peer.
func excludeVirtualNodes(affinity *corev1.VolumeNodeAffinity) *corev1.VolumeNodeAffinity {
	terms := []corev1.NodeSelectorTerm{{}} // terms are ORed
	if affinity != nil && affinity.Required != nil {
		terms = affinity.Required.DeepCopy().NodeSelectorTerms
	}
	for i := range terms {
		terms[i].MatchExpressions = append(terms[i].MatchExpressions,
			corev1.NodeSelectorRequirement{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpDoesNotExist})
	}
	return &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: terms}}
}

func newBackingPVC(in provisionInput) *corev1.PersistentVolumeClaim {
	spec := in.pvc.Spec.DeepCopy()
	backing := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Name: volumeName(in.pvc.UID), Namespace: in.backingNamespace,
			Annotations: map[string]string{
				AnnotationSelectedNode:             in.node.Name,
				v1alpha1.AnnotationOriginUID:       string(in.pvc.UID),
				v1alpha1.AnnotationOriginNamespace: in.pvc.Namespace,
			},
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: spec.AccessModes, VolumeMode: spec.VolumeMode,
			Resources: corev1.VolumeResourceRequirements{Requests: spec.Resources.Requests},
		},
	}

	if in.clone != nil {
		in.clone.apply(&backing.Spec)
	} else {
		backing.Spec.StorageClassName = &in.localClass.Name
	}
	return backing
}

// newVolume returns the fields that volumes at home and in peers have in common.
func newVolume(in provisionInput) *corev1.PersistentVolume {
	spec := in.pvc.Spec.DeepCopy()
	policy := corev1.PersistentVolumeReclaimDelete
	if in.class.ReclaimPolicy != nil {
		policy = *in.class.ReclaimPolicy
	}

	return &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name: volumeName(in.pvc.UID), Labels: map[string]string{}, Finalizers: []string{v1alpha1.FinalizerVolume},
			Annotations: map[string]string{annotationProvisionedBy: v1alpha1.VolumeProvisioner},
		},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:    corev1.ResourceList{corev1.ResourceStorage: spec.Resources.Requests[corev1.ResourceStorage]},
			AccessModes: spec.AccessModes, VolumeMode: spec.VolumeMode,
			StorageClassName: in.class.Name, PersistentVolumeReclaimPolicy: policy,
			ClaimRef: &corev1.ObjectReference{
				APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: in.pvc.Namespace, Name: in.pvc.Name, UID: in.pvc.UID,
			},
		},
	}
}

func reportFailure(format string, args ...any) volumeStep {
	return volumeStep{kind: volumeReport, reason: ReasonProvisioningFailed, message: fmt.Sprintf(format, args...),
		requeueAfter: core.RejectedRetryInterval}
}

// shouldDelete reports whether a volume is released and has the reclaim policy Delete.
func shouldDelete(pv *corev1.PersistentVolume) bool {
	return pv != nil && pv.Status.Phase == corev1.VolumeReleased &&
		pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
}
