package transfer

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// disk is real storage, at home or behind a twin PVC.
type disk struct {
	name   string
	inPeer bool
	// writes stands for the content: it is the number of acknowledged writes that the disk has.
	writes int
	torn   bool // a round has changed it and not finished
	// attachedAs is the PersistentVolume that its VolumeAttachment names.
	attachedAs string
	twinUID    types.UID
}

func (w *world) diskOf(pv *simPV) *disk { return w.disks[pv.Spec.CSI.VolumeHandle] }

// namesOf returns the PersistentVolumes of a disk.
func (w *world) namesOf(d *disk) (pvs []*simPV) {
	for _, pv := range w.pvs.objects {
		if pv.Spec.CSI.VolumeHandle == d.name && !isRemoved(pv) {
			pvs = append(pvs, pv)
		}
	}
	return pvs
}

// syncVolumes models the PersistentVolume controller's handling of volumes, and their protection.
func (w *world) syncVolumes() {
	for _, pv := range w.pvs.list() {
		phase := corev1.VolumeAvailable
		if ref := pv.Spec.ClaimRef; ref.UID != "" {
			phase = corev1.VolumeReleased
			if pvc := w.pvcs.get(ref.Name); pvc != nil && pvc.UID == ref.UID {
				phase = corev1.VolumeBound
			}
		}

		switch {
		case !isLive(pv) && pv.Status.Phase != corev1.VolumeBound && w.chance(50):
			w.pvs.removeFinalizer(pv, finalizerPVProtection)
		case pv.Status.Phase != phase:
			w.pvs.update(pv.Name, func(pv *simPV) { pv.Status.Phase = phase })
		}
	}
}

// syncPVCs models its handling of PVCs. It looks at a bound PVC only after a write to it, so that a transfer which relies
// on the periodic resync never ends.
func (w *world) syncPVCs() {
	for _, pvc := range w.pvcs.list() {
		if !isLive(pvc) && !slices.ContainsFunc(w.pods.list(), func(pod *corev1.Pod) bool {
			return pod.Spec.NodeName != "" && Mounts(&pod.Spec, pvc.Name)
		}) {
			w.pvcs.removeFinalizer(pvc, finalizerPVCProtection)
			continue
		}

		if pvc.Status.Phase != "" && w.synced[pvc.UID] == pvc.ResourceVersion && !w.resyncs {
			continue
		}

		pv := w.pvs.get(pvc.Spec.VolumeName)
		if pvc.Spec.VolumeName == "" {
			pv = w.pvs.get("pvc-" + string(pvc.UID))
		}

		switch {
		case leadsTo(pv, pvc.UID) || (pvc.Status.Phase == "" && leadsTo(pv, "") && isReservedFor(pv, simNamespace, pvc.Name)):
			w.bind(pv, pvc)
		case pvc.Status.Phase == corev1.ClaimBound:
			w.pvcs.update(pvc.Name, func(pvc *simPVC) { pvc.Status.Phase = corev1.ClaimLost })
		}
		w.synced[pvc.UID] = w.pvcs.get(pvc.Name).ResourceVersion
	}
}

func (w *world) bind(pv *simPV, pvc *simPVC) {
	if !leadsTo(pv, pvc.UID) || pv.Status.Phase != corev1.VolumeBound {
		w.pvs.update(pv.Name, func(pv *simPV) {
			pv.Spec.ClaimRef.UID = pvc.UID
			pv.Status.Phase = corev1.VolumeBound
		})
	}

	if pvc.Status.Phase != corev1.ClaimBound {
		w.pvcs.update(pvc.Name, func(pvc *simPVC) {
			pvc.Spec.VolumeName = pv.Name
			pvc.Status.Phase = corev1.ClaimBound
		})
	}
}

// provision models the provisioners of home and of Spillway.
func (w *world) provision() {
	for _, pvc := range w.pvcs.list() {
		name := "pvc-" + string(pvc.UID)
		if !isLive(pvc) || pvc.Spec.VolumeName != "" || pvc.Annotations[volumes.AnnotationSelectedNode] == "" || w.pvs.get(name) != nil {
			continue
		}

		pv := newSimPV(name, name, pvc)
		if ptr.Deref(pvc.Spec.StorageClassName, "") == "spillway" {
			pv.Labels = map[string]string{v1alpha1.LabelPeer: simPeer}
			pv.Finalizers = []string{v1alpha1.FinalizerVolume}
			pv.Annotations[v1alpha1.AnnotationTwinState] = "Pending"
		} else {
			w.disks[name] = &disk{name: name}
		}
		_ = w.pvs.create(pv, finalizerPVProtection)
	}
}

func newSimPV(name, disk string, pvc *simPVC) *simPV {
	return &simPV{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{volumes.AnnotationProvisionedBy: "provisioner"}},
		Spec: corev1.PersistentVolumeSpec{
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{VolumeHandle: disk}},
			Capacity:               pvc.Spec.Resources.Requests, AccessModes: pvc.Spec.AccessModes,
			StorageClassName: *pvc.Spec.StorageClassName, ClaimRef: claimRef(simNamespace, pvc.Name, pvc.UID),
			PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
		},
	}
}

func shouldReclaim(pv *simPV) bool { return pv.Status.Phase == corev1.VolumeReleased && !isRetain(pv) }

// reclaim models home's provisioner and attacher. The provisioner knows nothing of a disk's other names.
func (w *world) reclaim() {
	for _, pv := range w.pvs.list() {
		d := w.diskOf(pv)
		switch {
		case peerOf(pv) != "" || (d != nil && w.isMounted(d) && (d.attachedAs == pv.Name || shouldReclaim(pv))):
		case slices.Contains(pv.Finalizers, finalizerAttacher):
			w.pvs.removeFinalizer(pv, finalizerAttacher)
			if d != nil {
				d.attachedAs = ""
			}
		case shouldReclaim(pv):
			w.deleteDisk(d, pv)
			w.pvs.delete(pv.Name, 0)
		}
	}
}

// reflectVolumes models the reflector's handling of volumes in the peer and their twins.
func (w *world) reflectVolumes() {
	for _, pv := range w.pvs.list() {
		switch {
		case peerOf(pv) == "":
		case shouldReclaim(pv):
			if d := w.diskOf(pv); w.peer.Gone || (!w.isSilent(peerNode) && (d == nil || !w.isMounted(d))) {
				w.deleteDisk(d, pv)
				w.pvs.removeFinalizer(pv, v1alpha1.FinalizerVolume)
				w.pvs.delete(pv.Name, 0)
			}
		case !isLive(pv) && pv.Status.Phase != corev1.VolumeBound:
			w.pvs.removeFinalizer(pv, v1alpha1.FinalizerVolume)
		case pv.Annotations[v1alpha1.AnnotationTwinState] == "Pending" && pv.Status.Phase == corev1.VolumeBound && !w.isSilent(peerNode):
			name := pv.Spec.CSI.VolumeHandle
			w.disks[name] = &disk{name: name, inPeer: true, twinUID: types.UID(fmt.Sprint("twin", w.version))}
			w.pvs.update(pv.Name, func(pv *simPV) {
				pv.Annotations[v1alpha1.AnnotationTwinState] = twinCreated
				pv.Annotations[v1alpha1.AnnotationTwinName] = name
			})
		}
	}
}

func (w *world) twinPVCs() (twins []*simPVC) {
	for _, d := range sortedValues(w.disks) {
		if d.inPeer {
			twins = append(twins, &simPVC{
				ObjectMeta: metav1.ObjectMeta{Name: d.name, UID: d.twinUID},
				Status:     corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound},
			})
		}
	}
	return twins
}
