package volumes

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Reasons of Events on a PVC, and of the condition on the pods that mount it.
const (
	ReasonVolumeLost        = "VolumeLost"        // the PVC that held the data is gone or is being deleted
	ReasonVolumeUnavailable = "VolumeUnavailable" // the PVC does not lead to data in this peer
)

// twinInput is the input of planTwin for one PVC and one peer.
type twinInput struct {
	peer    string
	local   *corev1.PersistentVolumeClaim // nil if home has none of that name
	pv      *corev1.PersistentVolume      // Spillway's volume that local is bound to; may be nil
	binding bool                          // local is about to be bound to a Spillway volume
	twin    *corev1.PersistentVolumeClaim // holds the data of pv; may be nil
	aliases []*corev1.PersistentVolume    // the other volumes with that data

	used        bool // a pod on the virtual node mounts local
	ownerOnNode bool // local is an ephemeral volume of a pod on the virtual node

	// The following fields matter only to the creation of a twin.
	allowed   bool // data residency rules and policies allow it
	nameTaken bool // the twin of another volume has its name
	nameFreed bool // that other twin is being deleted
	source    *cloneSource
	sourceErr error // why local has a data source and source is nil
}

// isInPeer reports whether the volume is in this peer.
func (in *twinInput) isInPeer() bool {
	return in.pv != nil && in.peer != "" && peerOf(in.pv) == in.peer
}

// isEphemeral reports whether the peer creates the PVC itself, for the twin of a pod.
func (in *twinInput) isEphemeral() bool {
	state := stateOf(in.pv)
	return state == twinEphemeral || (state == twinUnrecorded && in.twin == nil && ephemeralOwner(in.local) != nil)
}

// isMountable reports whether a pod in the peer that mounts the PVC gets the data of its volume. It does not depend on
// whether the twin is up to date.
func (in *twinInput) isMountable() bool {
	switch {
	case !in.isInPeer():
		return false
	case in.isEphemeral():
		return in.ownerOnNode
	}
	state := stateOf(in.pv)
	return in.twin != nil && in.twin.DeletionTimestamp == nil && (state == twinCreated || state == twinUnrecorded)
}

// unusableError returns why pods in this peer cannot use a PVC whose volume is elsewhere, or nil if that is not known
// yet.
func (in *twinInput) unusableError() error {
	switch {
	case in.local == nil:
		return core.RejectionErrorf(ReasonVolumeUnavailable, "it does not exist")
	case in.pv != nil && peerOf(in.pv) == "":
		return core.RejectionErrorf(v1alpha1.ReasonTwinRefused, "the volume is not at this peer but at home")
	case in.pv != nil:
		return core.RejectionErrorf(v1alpha1.ReasonTwinRefused, "the volume is not at this peer but at peer %s", peerOf(in.pv))
	case in.local.Annotations[v1alpha1.AnnotationTransferHold] != "":
		return core.RejectionErrorf(core.ReasonDelayed, "VolumeTransfer %s is switching its volume",
			in.local.Annotations[v1alpha1.AnnotationTransferHold])
	case in.binding:
		return nil
	case in.local.Status.Phase != corev1.ClaimBound:
		return core.RejectionErrorf(ReasonVolumeUnavailable,
			"it is not bound to a volume: see its Events, and let the scheduler choose the pod's node")
	}

	return core.RejectionErrorf(ReasonVolumeUnavailable,
		"its volume %s is at home, and only volumes of the provisioner %s can be in a peer: "+
			"run the pod at home, or give it a new PVC with the StorageClass spillway", in.local.Spec.VolumeName,
		v1alpha1.VolumeProvisioner)
}

// planTwin returns the desired twin of a PVC. With skip or an error, nothing is written. Otherwise a nil want means
// that the twin is deleted.
func planTwin(in *twinInput, env translate.Env) (want *corev1.PersistentVolumeClaim, skip bool, err error) {
	if !in.isInPeer() {
		if in.used {
			return nil, true, in.unusableError()
		}
		return nil, true, nil
	}

	switch state := stateOf(in.pv); {
	case in.isEphemeral() && in.used && !in.ownerOnNode:
		return nil, true, core.RejectionErrorf(ReasonVolumeLost,
			"it is an ephemeral volume, whose data in the peer lasts only as long as its pod")
	case in.isEphemeral():
		return nil, true, nil
	case state == twinReplacing:
		return nil, in.twin == nil || in.twin.DeletionTimestamp != nil || !isEmpty(in.twin), nil
	case in.twin == nil && len(in.aliases) > 0 && in.isSecondary():
		// An empty twin would appear under the user's PVC as well.
		return nil, true, core.RejectionErrorf(ReasonVolumeLost, "the PVC that holds its data there is missing: have the provider restore it")
	case state == twinPending && in.twin == nil:
		return planNewTwin(in, env)
	case namespaceOf(in.pv) != in.local.Namespace:
		return nil, true, core.RejectionErrorf(ReasonVolumeUnavailable,
			"the data of volume %s belongs to namespace %s: bind the volume to a PVC there",
			in.pv.Name, namespaceOf(in.pv))
	case in.twin != nil && in.twin.DeletionTimestamp != nil && state == twinPending:
		return nil, true, nil
	case in.twin == nil || in.twin.DeletionTimestamp != nil:
		return nil, true, deletedTwinError(in.pv, in.twin)
	case in.isSecondary():
		return planSecondaryTwin(in)
	}

	want = desiredTwin(in, in.twin.Name, env)
	want.Annotations[v1alpha1.AnnotationOriginUID] = string(core.OriginUID(in.twin))
	if isRestored(in.twin) {
		want.Annotations[v1alpha1.AnnotationRestoredFrom] = in.twin.Annotations[v1alpha1.AnnotationRestoredFrom]
	}

	// A retained volume can be bound to a PVC that requests less than it has, and volumes do not shrink.
	if requested := storage(want.Spec.Resources.Requests); requested.Cmp(storage(in.twin.Status.Capacity)) <= 0 {
		want.Spec.Resources.Requests = in.twin.Spec.Resources.Requests.DeepCopy()
	}
	return want, false, nil
}

// planNewTwin is planTwin for a volume that has no data yet.
func planNewTwin(in *twinInput, env translate.Env) (want *corev1.PersistentVolumeClaim, skip bool, err error) {
	switch {
	case !in.allowed || in.local.DeletionTimestamp != nil:
		return nil, true, nil
	case in.nameFreed:
		return nil, true, core.RejectionErrorf(core.ReasonDelayed, "an earlier PVC of that name is still being deleted there")
	case in.sourceErr != nil:
		return nil, true, core.RejectionErrorf(ReasonVolumeUnavailable, "%v", in.sourceErr)
	case in.source != nil && peerOf(in.source.pv) != in.peer:
		return nil, true, core.RejectionErrorf(ReasonVolumeUnavailable,
			"its source is no longer in this peer: create a new clone, and use that instead")
	}

	name := twinName(in.pv, in.local)
	if in.nameTaken {
		name = volumeName(volumeID(in.pv))
	}

	want = desiredTwin(in, name, env)
	want.Annotations[v1alpha1.AnnotationOriginUID] = string(volumeID(in.pv))
	if in.source != nil {
		in.source.apply(&want.Spec)
	}
	return want, false, nil
}

// twinName is the preferred name for a new twin. A replaced twin keeps its name, because pods in the peer refer to it.
func twinName(pv *corev1.PersistentVolume, local *corev1.PersistentVolumeClaim) string {
	return cmp.Or(pv.Annotations[v1alpha1.AnnotationTwinName], local.Name)
}

func desiredTwin(in *twinInput, name string, env translate.Env) *corev1.PersistentVolumeClaim {
	twin := translate.PersistentVolumeClaim(in.local, classOf(in.pv), env)
	if name != twin.Name {
		twin.Annotations[v1alpha1.AnnotationOriginName] = twin.Name
		twin.Name = name
	}
	setTransferMark(twin, in.transferMark())
	return twin
}
