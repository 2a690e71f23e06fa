package reflector

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Reasons of Events on a PVC, and of the condition on the pods that mount it.
const (
	reasonVolumeLost        = "VolumeLost"        // the PVC that held the data is gone or is being deleted
	reasonVolumeUnavailable = "VolumeUnavailable" // the PVC does not lead to data in this peer
)

// volumeError says why pods in a peer cannot use a PVC. Retrying does not help.
type volumeError struct{ reason, message string }

func (e *volumeError) Error() string { return e.message }

func volumeErrorf(reason, format string, args ...any) error {
	return &volumeError{reason, fmt.Sprintf(format, args...)}
}

// twinInput is the input of planTwin for one PVC and one peer.
type twinInput struct {
	peer    string
	local   *corev1.PersistentVolumeClaim // nil if home has none of that name
	pv      *corev1.PersistentVolume      // Spillway's volume that local is bound to; may be nil
	binding bool                          // local is about to be bound to a Spillway volume
	twin    *corev1.PersistentVolumeClaim // holds the data of pv; may be nil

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
func (f *twinInput) isInPeer() bool { return f.pv != nil && f.peer != "" && peerOf(f.pv) == f.peer }

// isEphemeral reports whether the peer creates the PVC itself, for the twin of a pod.
func (f *twinInput) isEphemeral() bool {
	state := stateOf(f.pv)
	return state == twinEphemeral || state == twinUnrecorded && f.twin == nil && ephemeralOwner(f.local) != nil
}

// isMountable reports whether a pod in the peer that mounts the PVC gets the data of its volume. It does not depend on whether
// the twin is up to date.
func (f *twinInput) isMountable() bool {
	switch {
	case !f.isInPeer():
		return false
	case f.isEphemeral():
		return f.ownerOnNode
	}
	state := stateOf(f.pv)
	return f.twin != nil && f.twin.DeletionTimestamp == nil && (state == onTwinCreated || state == twinUnrecorded)
}

// unusableError returns why pods in this peer cannot use a PVC whose volume is elsewhere, or nil if that is not known
// yet.
func (f *twinInput) unusableError() error {
	switch {
	case f.local == nil:
		return volumeErrorf(reasonVolumeUnavailable, "it does not exist")
	case f.pv != nil && peerOf(f.pv) == "":
		return volumeErrorf(reasonRefused, "the volume is not at this peer but at home")
	case f.pv != nil:
		return volumeErrorf(reasonRefused, "the volume is not at this peer but at peer %s", peerOf(f.pv))
	case f.binding:
		return nil
	case f.local.Status.Phase != corev1.ClaimBound:
		return volumeErrorf(reasonVolumeUnavailable, "it is not bound to a volume: see its Events, and let the scheduler choose the pod's node")
	}
	return volumeErrorf(reasonVolumeUnavailable, "its volume %s is at home, and only volumes of the provisioner %s can be in a peer: "+
		"run the pod at home, or give it a new PVC with the StorageClass spillway", f.local.Spec.VolumeName, v1alpha1.VolumeProvisioner)
}

// planTwin returns the desired twin of a PVC. With skip or an error, nothing is written. Otherwise a nil want means
// that f.twin is deleted.
func planTwin(f *twinInput, env translate.Env) (want *corev1.PersistentVolumeClaim, skip bool, err error) {
	if !f.isInPeer() {
		if f.used {
			return nil, true, f.unusableError()
		}
		return nil, true, nil
	}
	switch state := stateOf(f.pv); {
	case f.isEphemeral() && f.used && !f.ownerOnNode:
		return nil, true, volumeErrorf(reasonVolumeLost, "it is an ephemeral volume, whose data in the peer lasts only as long as its pod")
	case f.isEphemeral():
		return nil, true, nil
	case state == twinReplacing:
		return nil, f.twin == nil || f.twin.DeletionTimestamp != nil || !isEmpty(f.twin), nil
	case state == twinPending && f.twin == nil:
		return planNewTwin(f, env)
	case namespaceOf(f.pv) != f.local.Namespace:
		return nil, true, volumeErrorf(reasonVolumeUnavailable, "the data of volume %s belongs to namespace %s: bind the volume to a PVC there",
			f.pv.Name, namespaceOf(f.pv))
	case f.twin == nil:
		return nil, true, volumeErrorf(reasonVolumeLost, "the PVC that held its data there is gone: have the provider restore it, "+
			"or start with an empty volume: kubectl annotate pv %s --overwrite %s=%s", f.pv.Name, v1alpha1.AnnotationTwinState, twinPending)
	case f.twin.DeletionTimestamp != nil && state == twinPending:
		return nil, true, nil
	case f.twin.DeletionTimestamp != nil:
		return nil, true, volumeErrorf(reasonVolumeLost, "the provider is deleting the PVC that holds its data: copy the data while a pod still mounts it")
	}
	want = desiredTwin(f, f.twin.Name, env)
	want.Annotations[v1alpha1.AnnotationOriginUID] = string(originUID(f.twin))
	// A retained volume can be bound to a PVC that requests less than it has, and volumes do not shrink.
	if requested := storage(want.Spec.Resources.Requests); requested.Cmp(storage(f.twin.Status.Capacity)) <= 0 {
		want.Spec.Resources.Requests = f.twin.Spec.Resources.Requests.DeepCopy()
	}
	return want, false, nil
}

// planNewTwin is planTwin for a volume that has no data yet.
func planNewTwin(f *twinInput, env translate.Env) (want *corev1.PersistentVolumeClaim, skip bool, err error) {
	switch {
	case !f.allowed || f.local.DeletionTimestamp != nil:
		return nil, true, nil
	case f.nameFreed:
		return nil, true, volumeErrorf(reasonDelayed, "an earlier PVC of that name is still being deleted there")
	case f.sourceErr != nil:
		return nil, true, volumeErrorf(reasonVolumeUnavailable, "%v", f.sourceErr)
	case f.source != nil && peerOf(f.source.pv) != f.peer:
		return nil, true, volumeErrorf(reasonVolumeUnavailable, "its source is no longer in this peer: delete the PVC and create it again")
	}
	name := twinName(f.pv, f.local)
	if f.nameTaken {
		name = volumeName(volumeID(f.pv))
	}
	want = desiredTwin(f, name, env)
	want.Annotations[v1alpha1.AnnotationOriginUID] = string(volumeID(f.pv))
	if f.source != nil {
		f.source.apply(&want.Spec)
	}
	return want, false, nil
}

// twinName is the preferred name for a new twin. A replaced twin keeps its name, because pods in the peer refer to it.
func twinName(pv *corev1.PersistentVolume, local *corev1.PersistentVolumeClaim) string {
	return cmp.Or(pv.Annotations[v1alpha1.AnnotationTwinName], local.Name)
}

func desiredTwin(f *twinInput, name string, env translate.Env) *corev1.PersistentVolumeClaim {
	twin := translate.PersistentVolumeClaim(f.local, classOf(f.pv), env)
	if name != twin.Name {
		twin.Annotations[v1alpha1.AnnotationOriginName], twin.Name = twin.Name, name
	}
	return twin
}
