package transfer

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// nodeTimeout is how long a node can be silent and still be Ready. Kubernetes' node-monitor-grace-period is 50 s.
const nodeTimeout = time.Minute

// hasStopped reports whether a pod's containers have terminated. The phase alone does not prove it: pod garbage
// collection, and a kubelet that evicts a pod, set it earlier.
func hasStopped(pod *corev1.Pod) bool {
	running := func(s corev1.ContainerStatus) bool { return s.State.Running != nil }
	return podstatus.IsTerminal(pod) && !slices.ContainsFunc(pod.Status.ContainerStatuses, running) &&
		!slices.ContainsFunc(pod.Status.InitContainerStatuses, running)
}

func isReady(pod *corev1.Pod) bool {
	return isLive(pod) && podstatus.IsReady(pod)
}

// hasStarted reports whether a kubelet has accepted a pod that is not being deleted.
func hasStarted(pod *corev1.Pod) bool { return isLive(pod) && pod.Status.StartTime != nil }

func (p *planner) specPVCs() (names []string) {
	for _, pvc := range p.spec.PVCs {
		names = append(names, pvc.Name)
	}
	return names
}

// isMover reports whether a pod is one of the transfer's movers. The label alone does not make it one.
func (p *planner) isMover(pod *corev1.Pod) bool {
	return pod.Labels[v1alpha1.LabelVolumeTransfer] == p.transfer.Name && !Mounts(&pod.Spec, p.specPVCs()...)
}

// users returns the pods, other than movers, that use or will use the source or target disks.
func (p *planner) users() []*corev1.Pod {
	names := PVCNames(p.transfer)
	return slices.DeleteFunc(slices.Clone(p.facts.Pods), func(pod *corev1.Pod) bool {
		return hasStopped(pod) || !Mounts(&pod.Spec, names...) || p.isMover(pod)
	})
}

// sharing returns why stopping one pod is not enough, or would not leave it with volumes in one cluster. Otherwise it
// returns "".
func (p *planner) sharing() string {
	const advice = "a transfer stops only one pod"
	names := p.specPVCs()
	workload := p.spec.Workload
	for _, name := range names {
		if n := p.facts.Workload.desiredPods(name); n > 1 {
			return fmt.Sprintf("%d replicas of %s %s share PVC %s, and %s: scale it to one", n, workload.Kind, workload.Name, name, advice)
		}
	}

	var live *corev1.Pod
	for _, pod := range p.users() {
		switch {
		case !p.facts.Workload.selects(pod):
			return fmt.Sprintf("pod %s mounts the volume and does not belong to %s %s, and %s: wait until it ends, or ask its owner to stop it",
				pod.Name, workload.Kind, workload.Name, advice)
		case !isLive(pod):
			continue
		case live != nil:
			return fmt.Sprintf("pods %s and %s both mount the PVCs, and %s", live.Name, pod.Name, advice)
		}

		live = pod
		for _, v := range pod.Spec.Volumes {
			if pvc := v.PersistentVolumeClaim; pvc != nil && pod.Spec.NodeName != "" && !slices.Contains(names, pvc.ClaimName) {
				return fmt.Sprintf("pod %s also mounts PVC %s, which would stay behind: transfer all its PVCs together",
					pod.Name, pvc.ClaimName)
			}
		}
	}

	return ""
}

func (p *planner) isTracked(uid types.UID) bool {
	return slices.ContainsFunc(p.status.Pods, func(t v1alpha1.TransferPod) bool { return t.UID == uid })
}

// trackPods updates status.pods. A pod that was force-deleted leaves no other trace, although its containers may still
// run. From Stopping on, new pods without a node are not listed: they wait for the target.
func (p *planner) trackPods() {
	var tracked []v1alpha1.TransferPod
	for _, t := range p.status.Pods {
		stillExists := slices.ContainsFunc(p.facts.Pods, func(pod *corev1.Pod) bool { return pod.UID == t.UID })
		seenStopped := slices.ContainsFunc(p.facts.DeletedPods, func(pod *corev1.Pod) bool { return pod.UID == t.UID && hasStopped(pod) })
		ranInPeer := p.spec.From != "" // the twin shows whether such a pod has stopped
		if stillExists || seenStopped || t.Node == "" || ranInPeer {
			continue
		}
		if t.GoneTime == nil {
			t.GoneTime = p.now()
		}
		if !p.mustHaveStopped(t) {
			tracked = append(tracked, t)
		}
	}

	for _, pod := range p.users() {
		if p.isBeforeStop() || pod.Spec.NodeName != "" || p.isTracked(pod.UID) {
			tracked = append(tracked, v1alpha1.TransferPod{
				Name: pod.Name, UID: pod.UID, Node: pod.Spec.NodeName,
				GracePeriodSeconds: ptr.Deref(pod.Spec.TerminationGracePeriodSeconds, corev1.DefaultTerminationGracePeriodSeconds),
			})
		}
	}
	p.status.Pods = tracked
}

func (p *planner) isBeforeStop() bool {
	return p.status.Phase == v1alpha1.TransferPreparing || p.status.Phase == v1alpha1.TransferCopying
}

// holdPods keeps the finalizer on the pods at home until they have stopped, so that an ordinary restart during the copy is
// not taken for a forced deletion. It lets a force-deleted pod go, which status.pods then records.
func (p *planner) holdPods() *Step {
	if p.spec.From != "" || !p.isBeforeStop() {
		return nil
	}

	for _, pod := range p.facts.Pods {
		ended := hasStopped(pod) || ptr.Deref(pod.DeletionGracePeriodSeconds, 1) == 0
		mayRun := !ended && isLive(pod) && pod.Spec.NodeName != ""
		switch {
		case !Mounts(&pod.Spec, p.specPVCs()...):
		case hasFinalizer(pod) && ended:
			return patch(pod, removeFinalizer)
		case !hasFinalizer(pod) && mayRun && p.facts.Workload.selects(pod):
			return patch(pod, addFinalizer)
		}
	}

	return nil
}

// trackReadiness updates status.podDown until the transfer itself stops the pod. A pod that was Ready counts as down only
// after maxDowntime, so that a restart does not lift that limit.
func (p *planner) trackReadiness() {
	pod := p.victim()
	if !p.spec.IsWayBack() || (!p.isBeforeStop() && (p.status.StopTime != nil || pod == nil)) {
		return
	}

	since := p.status.ProgressTime
	if pod != nil {
		since = &pod.CreationTimestamp
		if ready := podstatus.Condition(pod, corev1.PodReady); ready != nil {
			since = &ready.LastTransitionTime
		}
	}

	failed := p.since(since) > p.maxDowntime() && !p.awaitsNetwork()
	p.status.PodDown = !slices.ContainsFunc(p.users(), isReady) && (p.status.PodDown || failed)
}

// awaitsNetwork reports whether the pod has no network, which a copy needs too. Stopping the pod early would gain nothing.
func (p *planner) awaitsNetwork() bool {
	return p.copies() && slices.ContainsFunc(p.users(), podstatus.LacksNetwork)
}

// mustHaveStopped reports whether the kubelet of a deleted pod has been alive for long enough to kill its containers.
// Whoever deletes a Node declares that it runs nothing.
func (p *planner) mustHaveStopped(t v1alpha1.TransferPod) bool {
	deadline := p.facts.Now.Add(-time.Duration(t.GracePeriodSeconds)*time.Second - nodeTimeout)
	return t.GoneTime.Time.Before(deadline) && p.wasNodeReady(t.Node, deadline)
}

// wasNodeReady reports whether a node is gone, or has been Ready since before a time.
func (p *planner) wasNodeReady(name string, since time.Time) bool {
	node := p.facts.Nodes[name]
	return node == nil || slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue && c.LastTransitionTime.Time.Before(since)
	})
}

func (p *planner) awaitGonePods() *Step {
	for _, t := range p.status.Pods {
		if t.GoneTime != nil {
			if p.wasNodeReady(t.Node, p.facts.Now) {
				p.countAsProgress()
			}
			return wait(v1alpha1.ReasonTransferPodNotStopped, "an earlier pod %s may have been force-deleted, and may still run: "+
				"waiting until node %s has been Ready for %s, or is deleted",
				t.Name, t.Node, time.Duration(t.GracePeriodSeconds)*time.Second+nodeTimeout)
		}
	}

	return nil
}

// victim returns a pod of the workload that has to be evicted, or nil. That includes a pending pod from before the hold,
// which may be steered towards the source.
func (p *planner) victim() *corev1.Pod {
	for _, pod := range p.users() {
		if isLive(pod) && p.facts.Workload.selects(pod) && (pod.Spec.NodeName != "" || p.isTracked(pod.UID)) {
			return pod
		}
	}
	return nil
}

// evict evicts the victim. At home, a finalizer first makes sure that the pod's last status is seen, which is all that
// tells a completed termination from a forced deletion. While spillwayd is down, the finalizer keeps a StatefulSet from
// replacing the pod. If a user removes it before Fencing, the successor runs on the source.
func (p *planner) evict() *Step {
	switch pod := p.victim(); {
	case pod == nil:
		return nil
	case p.spec.From == "" && pod.Spec.NodeName != "" && !hasFinalizer(pod):
		return patch(pod, addFinalizer)
	case p.status.PodDown && !isReady(pod): // a PodDisruptionBudget can refuse to evict a pod that is not Ready
		return &Step{Kind: Delete, Object: pod}
	default:
		return &Step{Kind: Evict, Object: pod}
	}
}

// releasePods removes the finalizer from pods that have stopped, and from all once the outcome is decided.
func (p *planner) releasePods() *Step {
	decided := p.status.Phase == v1alpha1.TransferSwitching || p.status.Phase == v1alpha1.TransferAborting
	for _, pod := range p.facts.Pods {
		if hasFinalizer(pod) && Mounts(&pod.Spec, p.specPVCs()...) && (decided || hasStopped(pod)) {
			return patch(pod, removeFinalizer)
		}
	}
	return nil
}

// proveStopped returns nil if nothing can write to the source, given that it was fenced before the pods were listed. It
// cannot see a pod that started and was force-deleted unobserved, a twin that the provider force-deleted, or a writer
// outside Kubernetes. Such a writer fails the final round only if it changes a file during it.
func (p *planner) proveStopped() *Step {
	for _, pod := range p.users() {
		if pod.Spec.NodeName != "" {
			return p.awaitPod(pod)
		}
	}
	return first(p.awaitGonePods, p.proveTwinsStopped)
}

func (p *planner) awaitPod(pod *corev1.Pod) *Step {
	return wait(v1alpha1.ReasonTransferPodNotStopped, "waiting for pod %s to stop on node %s%s",
		pod.Name, pod.Spec.NodeName, p.deadPeerAdvice())
}

// proveTwinsStopped asks the peer, because home force-deletes the pods of a peer that is unreachable. Unpeering is the
// administrator's declaration that the peer runs nothing.
func (p *planner) proveTwinsStopped() *Step {
	if p.spec.From == "" || p.facts.Peer.Gone {
		return nil
	}

	if step := need(p.facts.ListTwinPods, Step{Kind: ListTwinPods, Peer: p.spec.From}); step != nil {
		if step.Kind == Wait {
			step.message = "the twin of the pod may still run" + p.deadPeerAdvice() + "; " + step.message
		}
		return step
	}

	var pvcs []string
	for i := range p.status.Volumes {
		pvcs = append(pvcs, p.status.Volumes[i].SourceTwin)
	}

	for _, twin := range p.facts.ListTwinPods.Value {
		if Mounts(&twin.Spec, pvcs...) && !hasStopped(twin) && !slices.ContainsFunc(p.facts.Pods, func(pod *corev1.Pod) bool {
			return p.isMover(pod) && string(pod.UID) == twin.Annotations[v1alpha1.AnnotationOriginUID]
		}) {
			return wait(v1alpha1.ReasonTransferPodNotStopped, "waiting for pod %s to stop in peer %s", twin.Name, p.spec.From)
		}
	}
	return nil
}

// deadPeerAdvice is for DiscardWrites, which waits without a time limit.
func (p *planner) deadPeerAdvice() string {
	if p.copies() || p.spec.From == "" {
		return ""
	}
	return p.unpeerAdvice(p.spec.From, ", which aborts this transfer; a new one with DiscardWrites then needs no proof")
}

// unpeerAdvice returns "" until the transfer has been stuck for a while: the command loses data, and most waits end in
// seconds.
func (p *planner) unpeerAdvice(peer, then string) string {
	if p.since(p.status.ProgressTime) < nodeTimeout {
		return ""
	}
	return fmt.Sprintf(" (only if peer %s is permanently gone: make sure that it runs nothing, and run spillway unpeer %[1]s "+
		"--discard-volumes%s)", peer, then)
}
