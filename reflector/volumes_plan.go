package reflector

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	annotationProvisioner  = "volume.kubernetes.io/storage-provisioner" // on a claim, by the cluster's controller
	annotationSelectedNode = "volume.kubernetes.io/selected-node"       // on a claim, by the scheduler
	annotationMadeBy       = "pv.kubernetes.io/provisioned-by"          // on a volume; that controller then leaves its end to us

	// driver is the CSI driver that volumes at a peer name. No node has it, so that no kubelet mounts them; the chart's CSIDriver
	// says that they need no attaching (the attach-detach controller would make a VolumeAttachment, which nobody
	// answers, for a pod that is forced onto a real node). A volume of type local would be as good for the scheduler,
	// which reads the node affinity only, but has a path that may exist on a real node and no place for the class.
	driver = "volumes.spillway.dev"

	// Reasons of Events on PVCs, as Kubernetes' provisioners and resizers use them.
	reasonProvisioningFailed, reasonResizeFailed = "ProvisioningFailed", "VolumeResizeFailed"
	// reasonClonedAtSource is that of the Event on a clone that is not provisioned where the scheduler has chosen.
	reasonClonedAtSource = "ClonedAtSource"

	// backingTimeout is how long a backing PVC may stay unbound before the user gets an Event.
	backingTimeout = 30 * time.Second
)

// volumeStepKind is what to do next about the volume of a claim.
type volumeStepKind string

const (
	volumeNone       volumeStepKind = "none"       // nothing, or something else must happen first
	volumeCreate     volumeStepKind = "create"     // make the volume
	volumeBack       volumeStepKind = "back"       // make the claim behind a volume at home
	volumeDiscard    volumeStepKind = "discard"    // delete the backing PVC, which is unbound and outdated
	volumeReschedule volumeStepKind = "reschedule" // the node is gone or unsuitable: let the scheduler choose again
	volumeTell       volumeStepKind = "tell"       // the user must act
)

type volumeStep struct {
	kind    volumeStepKind
	pv      *corev1.PersistentVolume      // create
	behind  *corev1.PersistentVolumeClaim // back, discard
	reason  string                        // of a Warning on the PVC; empty for none
	message string                        // of that Warning
	again   time.Duration                 // when to reconcile again; 0: not by time
}

// volumeFacts are what planVolume depends on.
type volumeFacts struct {
	claim *corev1.PersistentVolumeClaim
	class *storagev1.StorageClass // the claim's
	ruled string                  // the peer's class by policy; empty: no policy says
	node  *corev1.Node            // that the scheduler has chosen; nil when it is gone
	// refusal says why the namespace may have no volume at the peer that targetPeer names; empty when it may.
	refusal string
	// For volumes at home: where the claim behind it is made, of which class it will be, that claim, and its volume when it is
	// bound. The class is nil when none is known, or no longer needed.
	namespace string
	local     *storagev1.StorageClass
	behind    *corev1.PersistentVolumeClaim
	source    *corev1.PersistentVolume

	clone     *cloneSource // what the PVC is cloned from; may be nil
	cloneErr  error        // why the PVC has a data source and clone is nil
	ephemeral bool         // the PVC belongs to a generic ephemeral volume
	now       time.Time    // of the API server
}

// needsVolume says whether the claim waits for a volume of ours.
func needsVolume(claim *corev1.PersistentVolumeClaim) bool {
	return claim != nil && claim.DeletionTimestamp == nil && claim.Spec.VolumeName == "" && ours(claim) &&
		claim.Spec.StorageClassName != nil
}

// planVolume decides the one next step for a claim that needsVolume and has none.
func planVolume(f volumeFacts) volumeStep {
	if f.behind != nil {
		return planBacking(f)
	}
	if err := unsupported(f); err != nil {
		return tell("%v", err)
	}
	switch {
	case f.claim.Annotations[annotationSelectedNode] == "":
		if m := f.class.VolumeBindingMode; m != nil && *m == storagev1.VolumeBindingWaitForFirstConsumer {
			return volumeStep{kind: volumeNone}
		}
		return tell("StorageClass %s must have volumeBindingMode WaitForFirstConsumer: the volume is made where its first pod lands",
			f.class.Name)
	case f.node == nil:
		return volumeStep{kind: volumeReschedule}
	}
	peer := targetPeer(f)
	switch {
	case peer == "" && f.node.Labels[v1alpha1.LabelPeer] != "":
		step := tell("the source PVC is at home and can be cloned only there, but the pod was scheduled to %s: run the pod at home", f.node.Name)
		step.kind = volumeReschedule
		return step
	case peer == "":
		return planAtHome(f)
	case f.refusal != "":
		return tell("no volume is created at peer %s: %s", peer, f.refusal)
	}
	step := volumeStep{kind: volumeCreate, pv: remoteVolume(f, peer)}
	if peer != f.node.Labels[v1alpha1.LabelPeer] {
		step.reason = reasonClonedAtSource
		step.message = fmt.Sprintf("the clone cannot be created for node %s: it is created at peer %s, where its source is, and its pods must run there", f.node.Name, peer)
	}
	return step
}

// unsupported returns why no node can get the volume that a PVC asks for. An empty volume would be the wrong answer to it.
func unsupported(f volumeFacts) error {
	named := f.claim.Annotations[v1alpha1.KeyRemoteClass]
	switch {
	case f.cloneErr != nil:
		return f.cloneErr
	case f.claim.Spec.Selector != nil:
		return errors.New("no volume is provisioned for a PVC with a selector: make a matching PersistentVolume available, or remove the selector")
	case ptrOr(f.claim.Spec.VolumeAttributesClassName, "") != "":
		return errors.New("this StorageClass does not support volumeAttributesClassName: create the PVC without it")
	case f.clone != nil && peerOf(f.clone.pv) != "" && named != "" && named != remoteClass(f):
		return fmt.Errorf("a clone has the StorageClass of its source, %s: remove the annotation %s", remoteClass(f), v1alpha1.KeyRemoteClass)
	}
	return nil
}

// targetPeer returns where the volume is provisioned; empty for home. A clone is provisioned where its source is. If the
// scheduler has chosen another place, it notices the node affinity of the volume and schedules the pod again.
func targetPeer(f volumeFacts) string {
	if f.clone != nil {
		return peerOf(f.clone.pv)
	}
	return f.node.Labels[v1alpha1.LabelPeer]
}

// remoteVolume returns the PersistentVolume that stands for a volume in a peer.
func remoteVolume(f volumeFacts, peer string) *corev1.PersistentVolume {
	pv := newVolume(f)
	pv.Labels[v1alpha1.LabelPeer], pv.Annotations[v1alpha1.AnnotationTwinState] = peer, string(twinPending)
	if f.ephemeral {
		pv.Annotations[v1alpha1.AnnotationTwinState] = string(twinEphemeral)
	}
	attributes := map[string]string{}
	if class := remoteClass(f); class != "" {
		attributes[v1alpha1.KeyRemoteClass] = class
	}
	pv.Spec.PersistentVolumeSource.CSI = &corev1.CSIPersistentVolumeSource{
		Driver: driver, VolumeHandle: pv.Name, VolumeAttributes: attributes,
	}
	pv.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{ // a peer may have several nodes
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{{
			Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpIn, Values: []string{peer},
		}}}},
	}}
	return pv
}

// remoteClass is the class of the volume at the peer; empty for the peer's default.
func remoteClass(f volumeFacts) string {
	if f.clone != nil {
		return ptrOr(f.clone.backing.Spec.StorageClassName, "")
	}
	return cmp.Or(f.claim.Annotations[v1alpha1.KeyRemoteClass], f.ruled, f.class.Parameters[v1alpha1.KeyRemoteClass])
}

// planAtHome: the first pod lands on a real node. A claim of an ordinary class stands behind ours, and our volume is the
// same storage under the name of our class.
func planAtHome(f volumeFacts) volumeStep {
	switch {
	case f.clone != nil: // it has the class of its source
	case f.namespace == "" || f.local == nil:
		return tell("node %s is at home, and no StorageClass for volumes there is known: mark one as default, "+
			"or name one in parameter %s of StorageClass %s", f.node.Name, v1alpha1.KeyLocalClass, f.class.Name)
	case onlyByScheduler(f.local):
		return tell("node %s is at home, where volumes of StorageClass %s are made by hand and chosen by the scheduler: name another "+
			"in parameter %s of StorageClass %s", f.node.Name, f.local.Name, v1alpha1.KeyLocalClass, f.class.Name)
	}
	return volumeStep{kind: volumeBack, behind: claimBehind(f)}
}

// planBacking decides the next step for a PVC that has a backing PVC at home.
func planBacking(f volumeFacts) volumeStep {
	selected, backingNode := f.claim.Annotations[annotationSelectedNode], f.behind.Annotations[annotationSelectedNode]
	class := ptrOr(f.behind.Spec.StorageClassName, "")
	switch {
	case f.behind.DeletionTimestamp != nil:
		return volumeStep{kind: volumeNone}
	case f.source != nil:
		return volumeStep{kind: volumeCreate, pv: localVolume(f)}
	case f.behind.Spec.VolumeName != "":
		return volumeStep{kind: volumeNone} // it is being bound
	case selected != "" && (backingNode == "" || f.node == nil):
		return volumeStep{kind: volumeReschedule} // a provisioner removes the annotation when it cannot serve that node
	case selected == "" || selected != backingNode || empty(f.behind) && f.local != nil && f.local.Name != class:
		return volumeStep{kind: volumeDiscard, behind: f.behind}
	}
	if left := f.behind.CreationTimestamp.Add(backingTimeout).Sub(f.now); left > 0 {
		return volumeStep{kind: volumeNone, again: left}
	}
	return tell("StorageClass %s has not provisioned the backing PVC yet: see kubectl -n %s describe pvc %s", class, f.behind.Namespace, f.behind.Name)
}

// localVolume returns a second PersistentVolume for the storage of a bound backing PVC.
func localVolume(f volumeFacts) *corev1.PersistentVolume {
	pv := newVolume(f)
	pv.Labels[v1alpha1.LabelPeer] = ""
	pv.Spec.PersistentVolumeSource = *f.source.Spec.PersistentVolumeSource.DeepCopy()
	pv.Spec.NodeAffinity = realNodes(f.source.Spec.NodeAffinity)
	pv.Spec.MountOptions = f.source.Spec.MountOptions
	pv.Spec.Capacity = f.source.Spec.Capacity
	return pv
}

// defaultClass is the class of claims that name none, ours apart: of several the newest, as for the API server. Nil when there is
// none.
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

// onlyByScheduler says whether volumes of a class are given only to claims of pods, which the claim behind ours never is.
func onlyByScheduler(class *storagev1.StorageClass) bool {
	m := class.VolumeBindingMode
	return class.Provisioner == "kubernetes.io/no-provisioner" && m != nil && *m == storagev1.VolumeBindingWaitForFirstConsumer
}

// realNodes is affinity and not a virtual node: storage that every node of home reaches is not reached from a peer.
func realNodes(affinity *corev1.VolumeNodeAffinity) *corev1.VolumeNodeAffinity {
	terms := []corev1.NodeSelectorTerm{{}} // alternatives
	if affinity != nil && affinity.Required != nil {
		terms = affinity.Required.DeepCopy().NodeSelectorTerms
	}
	for i := range terms {
		terms[i].MatchExpressions = append(terms[i].MatchExpressions,
			corev1.NodeSelectorRequirement{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpDoesNotExist})
	}
	return &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: terms}}
}

func claimBehind(f volumeFacts) *corev1.PersistentVolumeClaim {
	spec := f.claim.Spec.DeepCopy()
	backing := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Name: volumeName(f.claim.UID), Namespace: f.namespace,
			Annotations: map[string]string{
				annotationSelectedNode:             f.node.Name,
				v1alpha1.AnnotationOriginUID:       string(f.claim.UID),
				v1alpha1.AnnotationOriginNamespace: f.claim.Namespace,
			},
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: spec.AccessModes, VolumeMode: spec.VolumeMode,
			Resources: corev1.VolumeResourceRequirements{Requests: spec.Resources.Requests},
		},
	}
	if f.clone != nil {
		f.clone.apply(&backing.Spec)
	} else {
		backing.Spec.StorageClassName = &f.local.Name
	}
	return backing
}

// newVolume is what volumes have in common, wherever they are.
func newVolume(f volumeFacts) *corev1.PersistentVolume {
	claim, policy := f.claim.Spec.DeepCopy(), corev1.PersistentVolumeReclaimDelete
	if f.class.ReclaimPolicy != nil {
		policy = *f.class.ReclaimPolicy
	}
	return &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name: volumeName(f.claim.UID), Labels: map[string]string{}, Finalizers: []string{v1alpha1.FinalizerVolume},
			Annotations: map[string]string{annotationMadeBy: v1alpha1.VolumeProvisioner},
		},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:    corev1.ResourceList{corev1.ResourceStorage: claim.Resources.Requests[corev1.ResourceStorage]},
			AccessModes: claim.AccessModes, VolumeMode: claim.VolumeMode,
			StorageClassName: f.class.Name, PersistentVolumeReclaimPolicy: policy,
			ClaimRef: &corev1.ObjectReference{
				APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: f.claim.Namespace, Name: f.claim.Name, UID: f.claim.UID,
			},
		},
	}
}

func tell(format string, args ...any) volumeStep {
	return volumeStep{kind: volumeTell, reason: reasonProvisioningFailed, message: fmt.Sprintf(format, args...), again: retryRefused}
}

// released says whether the claim of a volume is gone and its data is to go too.
func released(pv *corev1.PersistentVolume) bool {
	return pv != nil && pv.Status.Phase == corev1.VolumeReleased &&
		pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
}
