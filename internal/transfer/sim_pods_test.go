package transfer

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/internal/transfer/movers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// container is what really runs for a pod. It outlives a pod that is force-deleted.
type container struct {
	pod    *corev1.Pod
	disks  []*disk
	killAt time.Time // set when the kubelet learns that the pod is gone
}

func isMoverPod(pod *corev1.Pod) bool { return pod.Labels[v1alpha1.LabelVolumeTransfer] != "" }

func newSimPod(name string, labels map[string]string, pvcs []string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: simNamespace, Name: name, Labels: labels}}
	pod.Spec.TerminationGracePeriodSeconds = new(int64(simGraceSeconds))
	for _, pvc := range pvcs {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc},
		}})
	}
	return pod
}

func (w *world) isMounted(d *disk) bool {
	return slices.ContainsFunc(w.containers, func(c *container) bool { return slices.Contains(c.disks, d) })
}

func (w *world) containerOf(pod *corev1.Pod) *container {
	if i := slices.IndexFunc(w.containers, func(c *container) bool { return pod != nil && c.pod.UID == pod.UID }); i >= 0 {
		return w.containers[i]
	}
	return nil
}

func (w *world) workloadPods() []*corev1.Pod { return slices.DeleteFunc(w.pods.list(), isMoverPod) }

func (w *world) isHeld() bool {
	return slices.ContainsFunc(w.pvcNames, func(name string) bool {
		return w.pvcs.get(name) != nil && w.pvcs.get(name).Annotations[v1alpha1.AnnotationTransferHold] != ""
	})
}

// runWorkload models the webhook and the workload's controller. A StatefulSet replaces its pod when that is gone, and its
// PVCs too. A ReplicaSet replaces a pod that is terminating.
func (w *world) runWorkload() {
	if w.workload.desiredPods(w.pvcNames[0]) == 0 ||
		slices.ContainsFunc(w.workloadPods(), func(pod *corev1.Pod) bool { return !w.deployment || isLive(pod) }) {
		return
	}

	name := "db-0"
	if w.deployment {
		name = fmt.Sprint("db-", w.version)
	} else {
		w.createPVCs()
	}

	pod := newSimPod(name, w.workload.Template.Labels, w.pvcNames)
	if w.isHeld() && !w.isActive(webhookDown) {
		pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
	}
	_ = w.pods.create(pod)
}

// schedule models the placer and the scheduler, which binds a pod some time after it has chosen the node.
func (w *world) schedule() {
	for _, pod := range w.pods.list() {
		switch node := w.assumed[pod.UID]; {
		case pod.Spec.NodeName != "" || !isLive(pod):
		case len(pod.Spec.SchedulingGates) > 0:
			if !w.isHeld() {
				w.pods.update(pod.Name, func(pod *corev1.Pod) { pod.Spec.SchedulingGates = nil })
			}
		case node == "":
			w.assumed[pod.UID] = w.chooseNode(pod)
		case node != peerNode || !w.peer.Gone:
			w.pods.update(pod.Name, func(pod *corev1.Pod) { pod.Spec.NodeName = node })
		}
	}
}

func (w *world) chooseNode(pod *corev1.Pod) (node string) {
	for _, v := range pod.Spec.Volumes {
		pvc := w.pvcs.get(v.PersistentVolumeClaim.ClaimName)
		if !isLive(pvc) {
			return ""
		}
		if pvc.Spec.VolumeName == "" && pvc.Annotations[volumes.AnnotationSelectedNode] == "" {
			w.pvcs.update(pvc.Name, func(pvc *simPVC) {
				metav1.SetMetaDataAnnotation(&pvc.ObjectMeta, volumes.AnnotationSelectedNode, "any")
			})
		}

		pv := w.pvs.get(pvc.Spec.VolumeName)
		if pv == nil || pvc.Status.Phase != corev1.ClaimBound || (node != "" && node != nodeOf(pv)) || w.isSilent(nodeOf(pv)) {
			return ""
		}
		node = nodeOf(pv)
	}

	return node
}

func nodeOf(pv *simPV) string {
	if peerOf(pv) != "" {
		return peerNode
	}
	return homeNode
}

// runKubelets models home's kubelet, and the reflector together with the peer's kubelet. The containers of a pod that
// was force-deleted take their whole grace period.
func (w *world) runKubelets() {
	w.containers = slices.DeleteFunc(w.containers, func(c *container) bool {
		pod := w.pods.get(c.pod.Name)
		switch {
		case w.isSilent(c.pod.Spec.NodeName):
			return false
		case pod != nil && pod.UID == c.pod.UID:
			return !isLive(pod) && w.chance(40)
		case c.killAt.IsZero():
			c.killAt = w.now.Add(simGraceSeconds * time.Second)
		}

		return w.now.After(c.killAt)
	})

	for _, pod := range w.pods.list() {
		switch {
		case pod.Spec.NodeName == "" || w.isSilent(pod.Spec.NodeName) || w.containerOf(pod) != nil:
		case isLive(pod):
			w.startPod(pod)
		case !hasStopped(pod):
			w.pods.update(pod.Name, func(pod *corev1.Pod) { pod.Status = corev1.PodStatus{Phase: corev1.PodSucceeded} })
			fallthrough
		default:
			w.pods.delete(pod.Name, 0)
		}
	}
}

func (w *world) startPod(pod *corev1.Pod) {
	c := &container{pod: pod}
	pvs := []*simPV{}
	for _, v := range pod.Spec.Volumes {
		pvc := w.pvcs.get(v.PersistentVolumeClaim.ClaimName)
		if pvc == nil || pvc.Status.Phase != corev1.ClaimBound {
			return
		}

		pv := w.pvs.get(pvc.Spec.VolumeName)
		if !leadsTo(pv, pvc.UID) || nodeOf(pv) != pod.Spec.NodeName || w.diskOf(pv) == nil ||
			(pvc.Spec.AccessModes[0] == corev1.ReadWriteOncePod && w.isMounted(w.diskOf(pv))) {
			return
		}

		c.disks = append(c.disks, w.diskOf(pv))
		pvs = append(pvs, pv)
	}

	if !isMoverPod(pod) && pod.Spec.NodeName == peerNode && w.isActive(twinRefused) {
		return
	}

	for i, d := range c.disks {
		if w.offline && strings.HasSuffix(pod.Name, "-sender") && w.isMounted(d) && w.transfers.get(w.latest).Status.StopTime == nil {
			w.fail("the sender mounts disk %s beside the pod", d.name)
		}
		if pvs[i].Annotations[v1alpha1.AnnotationUnused] != "" {
			w.pvs.update(pvs[i].Name, func(pv *simPV) { delete(pv.Annotations, v1alpha1.AnnotationUnused) })
		}
		if !d.inPeer && d.attachedAs == "" && isLive(pvs[i]) {
			d.attachedAs = pvs[i].Name
			w.pvs.update(d.attachedAs, func(pv *simPV) { pv.Finalizers = append(pv.Finalizers, finalizerAttacher) })
		}
	}

	w.containers = append(w.containers, c)
	w.pods.update(pod.Name, func(pod *corev1.Pod) {
		pod.Status = corev1.PodStatus{
			Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
			StartTime: new(metav1.NewTime(w.now)),
		}
	})
}

// node returns home's node, which stays Ready for a while after it has gone silent.
func (w *world) node() *corev1.Node {
	ready := corev1.NodeCondition{Type: corev1.NodeReady, Status: corev1.ConditionTrue}
	if outage := w.faults[nodeSilent]; outage != nil && !outage.start.IsZero() {
		switch noticed := outage.start.Add(50 * time.Second); {
		case w.now.Before(noticed) || outage.end.Before(noticed):
		case w.isActive(nodeSilent):
			ready.Status = corev1.ConditionUnknown
		default:
			ready.LastTransitionTime = metav1.NewTime(outage.end)
		}
	}

	return &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{ready}}}
}

func (w *world) twinPods() (twins []*corev1.Pod) {
	for _, c := range w.containers {
		if c.pod.Spec.NodeName != peerNode {
			continue
		}

		var pvcs []string
		for _, d := range c.disks {
			pvcs = append(pvcs, d.name)
		}

		twin := newSimPod(c.pod.Name, nil, pvcs)
		twin.Annotations = map[string]string{v1alpha1.AnnotationOriginUID: string(c.pod.UID)}
		if pod := w.pods.get(c.pod.Name); pod != nil && pod.Labels[v1alpha1.LabelReservation] != "" && !w.noPlaceholders {
			twin.Annotations[v1alpha1.AnnotationReservedNode] = "real"
		}
		twins = append(twins, twin)
	}

	return twins
}

// session is the memory of a pair of movers.
type session struct {
	connect bool
	status  mover.Status
	read    []int // what the current round has read; nil between rounds
}

func moverName(t *simTransfer, role mover.Role) string { return t.Name + "-" + string(role) }

// ensureMover creates or deletes the pod of a mover, and returns its container, if any.
func (w *world) ensureMover(t *simTransfer, role mover.Role, pvcs []string, wanted bool) *container {
	switch pod := w.pods.get(moverName(t, role)); {
	case wanted && pod == nil:
		pod = newSimPod(moverName(t, role), map[string]string{v1alpha1.LabelVolumeTransfer: t.Name}, pvcs)
		if role == mover.Receiver {
			pod.Annotations = map[string]string{v1alpha1.AnnotationMoverReservation: "hash"}
		}
		_ = w.pods.create(pod)
	case wanted && isLive(pod):
		return w.containerOf(pod)
	case pod != nil:
		w.deletePod(pod)
	}
	return nil
}

func (w *world) syncMovers(t *simTransfer, spec movers.Spec) movers.State {
	w.ensureMover(t, mover.Sender, spec.SourcePVCs, !spec.NoSender)
	ready := w.ensureMover(t, mover.Receiver, spec.TargetPVCs, !spec.Reserve || !w.isActive(destinationFull)) != nil
	w.ensureMover(t, mover.Holder, spec.TargetPVCs, ready && spec.Hold && t.Spec.To != "")
	if s := w.sessions[t.UID]; s != nil {
		s.connect = spec.Connect
		return movers.State{Status: new(s.status), Started: !spec.Connect, ReceiverReady: ready}
	}
	return movers.State{Waiting: "starting", ReceiverReady: ready}
}

func (w *world) stopMovers(t *simTransfer, keep []mover.Role) (gone bool) {
	gone = !slices.Contains(keep, mover.Receiver)
	for _, role := range []mover.Role{mover.Sender, mover.Receiver, mover.Holder, mover.Auditor} {
		pod := w.pods.get(moverName(t, role))
		if pod != nil && (!slices.Contains(keep, role) || (!slices.Contains(keep, mover.Receiver) && w.containerOf(pod) == nil)) {
			w.deletePod(pod)
			gone = false
		}
	}
	return gone
}

func (w *world) audit(t *simTransfer, spec movers.Spec) movers.AuditState {
	c := w.ensureMover(t, mover.Auditor, spec.SourcePVCs, true)
	if c == nil || w.isActive(auditHangs) || w.chance(70) {
		return movers.AuditState{}
	}
	var read []int
	for _, d := range c.disks {
		read = append(read, d.writes)
	}
	w.audited[t.Name] = true
	return movers.AuditState{Digest: fmt.Sprint(read)}
}

func (w *world) startFinalRound(t *simTransfer) error {
	s := w.sessions[t.UID]
	if s == nil {
		return errRejected
	}
	if s.status.Current.Nonce != t.Status.Nonce {
		s.read = nil
		s.status.Current = mover.Round{Nonce: t.Status.Nonce}
	}
	return nil
}

// runMovers reads the source in one step, and finishes writing the target in a later one. Unlike the real movers, these
// do not notice a write during the final round.
func (w *world) runMovers() {
	for _, t := range w.transfers.list() {
		sender := w.containerOf(w.pods.get(t.Name + "-sender"))
		receiver := w.containerOf(w.pods.get(t.Name + "-receiver"))
		if sender == nil || receiver == nil || w.isActive(moversRestart) {
			delete(w.sessions, t.UID)
			continue
		}
		if w.sessions[t.UID] == nil {
			w.sessions[t.UID] = &session{}
		}

		s := w.sessions[t.UID]
		if t.Spec.FinalCopy == v1alpha1.FinalCopyChanged {
			s.status.Current.Skips.Bytes = 1
		}

		s.status.Connected = s.connect && !w.isSilent(peerNode)
		s.status.Checked = s.connect
		s.status.Fatal = w.isActive(targetFull)
		if s.status.Connected && s.status.Current.SourceDigest == "" {
			w.runRound(s, sender.disks, receiver.disks)
		}
	}
}

func (w *world) runRound(s *session, source, target []*disk) {
	round := &s.status.Current
	if s.read == nil {
		for i, d := range source {
			s.read = append(s.read, d.writes)
			target[i].torn = target[i].torn || target[i].writes != d.writes
		}
		return
	}

	if round.Nonce != "" && w.isActive(finalRoundHangs) {
		return
	}

	for i, d := range target {
		d.writes = s.read[i]
		d.torn = false
	}

	if round.Nonce == "" {
		s.status.Finished = []mover.Round{{Duration: time.Second}}
	} else {
		round.SourceDigest = fmt.Sprint(s.read)
		round.TargetDigest = fmt.Sprint(s.read)
		if w.isActive(copyCorrupted) {
			round.TargetDigest = "other"
			target[0].torn = true
		}
	}
	s.read = nil
}

// writeData lets each container of the workload acknowledge a write.
func (w *world) writeData() {
	for _, c := range w.containers {
		for i, d := range c.disks {
			if isMoverPod(c.pod) || !w.lineage[d] {
				continue
			}
			if v := w.volumes[i]; d != v.current {
				w.fail("pod %s writes to disk %s, but %s is current", c.pod.Name, d.name, v.current.name)
			}
			d.writes++
			w.volumes[i].acknowledged++
		}
	}
}

// volumeOf returns the index of the user's PVC with that UID, or -1.
func (w *world) volumeOf(uid types.UID) int {
	return slices.IndexFunc(w.volumes, func(v *userVolume) bool { return v.uid == uid })
}
