package transfer

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type faultKind string

// Faults that last for a while.
const (
	webhookDown     faultKind = "new pods slip past the gate"
	nodeSilent      faultKind = "home's node is silent"
	peerSilent      faultKind = "the peer is silent"
	budgetExhausted faultKind = "a PodDisruptionBudget refuses"
	moversRestart   faultKind = "the movers restart"
	finalRoundHangs faultKind = "the final round hangs"
	copyCorrupted   faultKind = "the digests differ"
	targetFull      faultKind = "the target is full"
	destinationFull faultKind = "the pod does not fit at the destination"
	twinRefused     faultKind = "the peer refuses the pod's twin"
	auditHangs      faultKind = "the audit hangs"
)

// Faults that happen once, as soon as they can.
const (
	podForceDeleted  faultKind = "the pod is force-deleted"
	podLostWithNode  faultKind = "the pod's node goes silent, and the pod is force-deleted"
	podDeleted       faultKind = "the pod is deleted"
	pvcDeleted       faultKind = "a PVC is deleted"
	namespaceDeleted faultKind = "the namespace is deleted"
	pvcResized       faultKind = "a PVC is resized"
	volumeDeleted    faultKind = "the PVC's volume is deleted"
	volumeUnfenced   faultKind = "somebody lifts the fence"
	foreignVolume    faultKind = "somebody else creates the PVC's volume"
	sidePVCDeleted   faultKind = "a PVC of the movers is deleted"
	twinReplaced     faultKind = "the provider replaces the target's twin"
	abortRequested   faultKind = "spec.abort is set"
	transferDeleted  faultKind = "the transfer is deleted"
	secondTransfer   faultKind = "a second transfer is created"
	earlyRelease     faultKind = "all transfers are released"
	peerDies         faultKind = "the peer dies"
)

func allFaults() []faultKind {
	return []faultKind{
		webhookDown, nodeSilent, peerSilent, budgetExhausted, moversRestart, finalRoundHangs, copyCorrupted, targetFull,
		destinationFull, twinRefused,
		podForceDeleted, podLostWithNode, podDeleted, pvcDeleted, namespaceDeleted, pvcResized, volumeDeleted, volumeUnfenced,
		foreignVolume, sidePVCDeleted, twinReplaced, abortRequested, transferDeleted, secondTransfer, earlyRelease,
	}
}

// fault begins after the controller has made a number of writes.
type fault struct {
	kind        faultKind
	afterWrites int
	duration    time.Duration
	start, end  time.Time
}

func (w *world) isActive(kind faultKind) bool {
	f := w.faults[kind]
	return f != nil && w.now.Before(f.end)
}

func (w *world) isSilent(node string) bool {
	if node == homeNode {
		return w.isActive(nodeSilent)
	}
	return w.isActive(peerSilent) || w.isActive(peerDies) || w.peer.Gone
}

func (w *world) injectFaults() {
	for _, f := range w.pending {
		if f.start.IsZero() && w.writes >= f.afterWrites && w.inject(f.kind) {
			w.logf("FAULT: %s", f.kind)
			f.start = w.now
			f.end = w.now.Add(f.duration)
			w.faults[f.kind] = f
		}
	}
}

// inject reports whether the fault has begun.
func (w *world) inject(kind faultKind) bool {
	t := w.transfers.get(w.latest)
	if t == nil {
		return false
	}

	pv := w.pvs.get(w.volumes[0].pv)
	switch kind {
	case podForceDeleted, podLostWithNode, podDeleted:
		return w.disturbPod(t, kind)
	case pvcDeleted, namespaceDeleted:
		w.deleteUserData(kind == namespaceDeleted)
	case pvcResized:
		w.pvcs.update(w.pvcNames[0], func(pvc *simPVC) { pvc.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("2Gi") })
	case volumeDeleted, volumeUnfenced:
		if t.Status.Phase != v1alpha1.TransferFinalizing || !isLive(pv) || pv.Spec.ClaimRef.UID != "" {
			return false
		}
		w.resyncs = true
		if kind == volumeDeleted {
			w.pvs.delete(pv.Name, 0)
		} else {
			w.unfence(t)
		}
	case foreignVolume:
		return pv == nil && w.createForeignVolume()
	case sidePVCDeleted, twinReplaced:
		return len(t.Status.Volumes) > 0 && w.damageTarget(t, kind)
	case abortRequested:
		w.transfers.update(t.Name, func(t *simTransfer) { t.Spec.Abort = true })
	case transferDeleted:
		w.transfers.delete(t.Name, 0)
	case secondTransfer:
		w.createTransfer("a-second", t.Spec)
	case earlyRelease:
		for _, t := range w.transfers.list() {
			w.requestRelease(t.Name)
		}
	}

	return true
}

// unfence restores the claimRef by hand. No pod gets to start and end unseen before the transfer's next pass.
func (w *world) unfence(t *simTransfer) {
	for i, v := range w.volumes {
		w.pvs.update(v.pv, func(pv *simPV) { pv.Spec.ClaimRef = claimRef(simNamespace, t.Spec.PVCs[i].Name, v.uid) })
	}
}

// disturbPod deletes a running pod. At home, it force-deletes only a pod that the transfer has seen: nothing in the API
// tells of another.
func (w *world) disturbPod(t *simTransfer, kind faultKind) bool {
	for _, pod := range w.workloadPods() {
		seen := slices.ContainsFunc(t.Status.Pods, func(p v1alpha1.TransferPod) bool { return p.UID == pod.UID && p.Node != "" })
		switch {
		case w.containerOf(pod) == nil:
			continue
		case kind == podDeleted:
			w.deletePod(pod)
			return true
		case !seen:
			continue
		case kind == podLostWithNode:
			outage := map[string]faultKind{homeNode: nodeSilent, peerNode: peerSilent}[pod.Spec.NodeName]
			if w.faults[outage] != nil {
				return false
			}
			w.faults[outage] = &fault{start: w.now, end: w.now.Add(150 * time.Second)}
			w.pending = slices.DeleteFunc(slices.Clone(w.pending), func(f *fault) bool { return f.kind == outage })
		}

		w.pods.delete(pod.Name, 0)
		return true
	}

	return false
}

// deleteUserData deletes the first PVC and its pod, or the whole namespace.
func (w *world) deleteUserData(namespace bool) {
	undoing := slices.ContainsFunc(w.transfers.list(), func(t *simTransfer) bool { return t.Status.Phase == v1alpha1.TransferAborting })
	for i, v := range w.volumes {
		pv := w.pvs.get(v.pv)
		if !v.deleted && (namespace || i == 0) {
			v.deleted = true
			v.expendable = v.expendable || undoing || (pv != nil && !isRetain(pv)) || w.released[w.latest]
		}
	}

	for _, pvc := range w.pvcs.list() {
		if namespace || pvc.UID == w.volumes[0].uid {
			w.pvcs.delete(pvc.Name, 0)
		}
	}

	for _, pod := range w.pods.list() {
		if namespace || !isMoverPod(pod) {
			w.deletePod(pod)
		}
	}

	if namespace {
		w.namespaceDeleted = true
		w.workload = nil
	}
}

func (w *world) createForeignVolume() bool {
	pvc := w.pvcs.get(w.pvcNames[0])
	if pvc == nil || pvc.UID != w.volumes[0].uid {
		return false
	}
	w.disks[foreignDisk] = &disk{name: foreignDisk}
	w.resyncs = true
	pv := newSimPV(w.volumes[0].pv, foreignDisk, pvc)
	return w.pvs.create(pv, finalizerPVProtection) == nil
}

func (w *world) damageTarget(t *simTransfer, kind faultKind) bool {
	v := t.Status.Volumes[0]
	if kind == sidePVCDeleted {
		name := []string{v.SourcePVC, v.TargetPVC}[w.rng.IntN(2)]
		w.pvcs.delete(name, 0)
		return w.pvcs.get(name) != nil
	}

	d := w.disks[v.TargetTwin]
	if d == nil || t.Spec.Reverts != "" || (t.Status.Phase != v1alpha1.TransferCopying && t.Status.Phase != v1alpha1.TransferStopping) {
		return false
	}

	w.disks[d.name] = &disk{name: d.name, inPeer: true, twinUID: "other"} // the receiver keeps the old one
	return true
}

// administer does what the messages of transfers ask for.
func (w *world) administer() {
	for _, t := range w.transfers.list() {
		for _, v := range w.volumes {
			pv := w.pvs.get(v.pv)
			switch {
			case pv == nil || !isLive(pv):
			case pv.Spec.CSI.VolumeHandle == foreignDisk:
				if !IsFinished(t) && t.Status.Reason != "" && w.chance(20) {
					w.pvs.update(pv.Name, func(pv *simPV) { pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain })
					w.pvs.delete(pv.Name, 0)
				}
			case w.cleaningUp && t.Status.Reason == v1alpha1.ReasonTransferPVCDeleted && pv.Status.Phase == corev1.VolumeReleased && isRetain(pv):
				v.expendable = true
				w.pvs.update(pv.Name, func(pv *simPV) { pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete })
			}
		}

		for _, v := range t.Status.Volumes {
			if w.cleaningUp && v.RetainedVolume != "" && strings.Contains(t.Status.Message, "bind PersistentVolume "+v.RetainedVolume) {
				w.pvs.update(v.RetainedVolume, func(pv *simPV) { pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete })
			}
		}
	}
}

// unpeer models spillway unpeer --force: the pods and PersistentVolumes of the peer are given up.
func (w *world) unpeer() {
	w.logf("UNPEER")
	w.peer = Peer{Gone: true, Refusal: "unpeered"}
	w.resyncs = true
	w.containers = slices.DeleteFunc(w.containers, func(c *container) bool { return c.pod.Spec.NodeName == peerNode })

	for _, pod := range w.pods.list() {
		if pod.Spec.NodeName == peerNode {
			w.pods.delete(pod.Name, 0)
		}
	}

	for _, pv := range w.pvs.list() {
		if peerOf(pv) != "" {
			w.pvs.removeFinalizer(pv, v1alpha1.FinalizerVolume)
			w.pvs.delete(pv.Name, 0)
		}
	}

	for _, d := range sortedValues(w.disks) {
		if d.inPeer {
			delete(w.disks, d.name)
		}
	}
}
