package transfer

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// detachTimeout is how long after the commit the pod waits for the target to be detached from the receiver's node.
	detachTimeout = time.Minute
	// slowDetach is how long a detach may take before the status names the storage as the cause of the wait.
	slowDetach = 30 * time.Second
	// holdTimeout is how long the holder waits for the pod, once the PVC has its new volume.
	holdTimeout = 30 * time.Second
)

// switchVolumes puts the target disks under the PVCs. After the commit there is no way back, so it only waits.
func (p *planner) switchVolumes() *Step {
	step := first(
		p.passReservation, p.stopMovers, p.releasePods, p.evictStranded, p.each(p.removeSource),
		p.awaitMoversGone, // the receiver would undo the writes of the pod
		p.each(p.installTarget), p.each(awaitBinding), p.each(p.detachTarget), p.each(p.removeHold), p.awaitPodStart, p.endReservation,
		// Removing the target's first name now, and not at the release, leaves the retained disk as a way back in case a
		// driver reacts to that deletion.
		p.each(func(v *volume) *Step { return p.removeAlias(v.target, v.targetPVC) }),
	)
	if step != nil {
		return step
	}

	step = p.enter(v1alpha1.TransferCompleted, "")
	step.reason, step.message = p.describeCompleted()
	return step
}

// stopMovers begins to stop the movers, and does not wait for them.
func (p *planner) stopMovers() *Step {
	if p.copies() && !p.facts.StopMovers.Done {
		return &Step{Kind: StopMovers, Keep: p.keptMovers()}
	}
	return nil
}

// keptMovers returns the movers that still hold the pod's place after the commit. The receiver gives up the pod's requests
// as late as possible. The holder keeps the node and the mount until a kubelet has accepted the pod.
func (p *planner) keptMovers() []mover.Role {
	switch {
	case p.status.Phase != v1alpha1.TransferSwitching || !p.copies() || !p.needsPod():
		return nil
	case slices.ContainsFunc(p.volumes(), (*volume).hasSource):
		return []mover.Role{mover.Receiver, mover.Holder}
	case !slices.ContainsFunc(p.users(), hasStarted) && slices.ContainsFunc(p.volumes(), func(v *volume) bool {
		return (v.pv == nil && v.target != nil) || (p.isSwitched(v) && p.since(&v.pv.CreationTimestamp) < holdTimeout)
	}):
		return []mover.Role{mover.Holder}
	}

	return nil
}

func (p *planner) awaitPodStart() *Step {
	if len(p.keptMovers()) == 0 {
		return nil
	}
	return wait("", "waiting for the pod to start %s", place(p.spec.To))
}

func (p *planner) awaitMoversGone() *Step {
	if !p.copies() {
		return nil
	}
	if step := need(p.facts.StopMovers, Step{Kind: StopMovers}); step != nil || p.facts.StopMovers.Value {
		return step
	}
	return wait("", "waiting for the pods of the movers to terminate%s", p.unpeerAdvice(p.spec.From+p.spec.To, ""))
}

// isSwitched reports whether the PVC's volume is the one that this transfer has created.
func (p *planner) isSwitched(v *volume) bool {
	if v.pv == nil || v.hasSource() {
		return false
	}

	fromThisTransfer := v.pv.Annotations[v1alpha1.AnnotationTransferredBy] == p.transfer.Name
	return fromThisTransfer && (v.target == nil || SameDisk(v.pv, v.target))
}

// evictStranded evicts a pod that was scheduled for a source volume after the fence. It could never mount the target.
func (p *planner) evictStranded() *Step {
	pod := p.victim()
	if pod != nil && slices.ContainsFunc(p.volumes(), func(v *volume) bool { return v.pvc != nil && !p.isSwitched(v) }) {
		return &Step{Kind: Evict, Object: pod}
	}
	return nil
}

// removeSource deletes the PVC's old volume.
func (p *planner) removeSource(v *volume) *Step {
	switch {
	case v.pv == nil || p.isSwitched(v):
		return nil
	case !v.hasSource():
		return p.awaitForeignVolume(v)
	}

	return first(func() *Step { return p.retain(v.pv) }, func() *Step { return p.fence(v) }, func() *Step {
		if isLive(v.pv) {
			return &Step{Kind: Delete, Object: v.pv}
		}
		return p.awaitDetach(v.pv)
	})
}

// awaitDetach waits for the deletion of the PVC's old volume, and says why that takes long.
func (p *planner) awaitDetach(pv *corev1.PersistentVolume) *Step {
	if !mayBeAttached(pv) || p.since(p.status.CommitTime) < slowDetach {
		return awaitDeletion(pv)
	}
	if !p.facts.ListAttachments.Done {
		return &Step{Kind: ListAttachments}
	}

	node := "its node"
	cause := "check that the driver's controller and the node's kubelet run"
	for _, a := range p.facts.ListAttachments.Value {
		if ptr.Deref(a.Spec.Source.PersistentVolumeName, "") != pv.Name {
			continue
		}
		node = "node " + a.Spec.NodeName
		if a.Status.DetachError != nil {
			cause = a.Status.DetachError.Message
		}
	}

	return wait(v1alpha1.ReasonTransferNotDetached, "the data is safe %s, but the pod is down until the driver %s has detached "+
		"PersistentVolume %s from %s: %s", place(p.spec.To), volumes.DriverOf(pv), pv.Name, node, cause)
}

// installTarget creates the PVC's new volume. The PVC has to be Lost first: Kubernetes updates its capacity only when
// its phase changes.
func (p *planner) installTarget(v *volume) *Step {
	if v.pv != nil || v.target == nil {
		return p.retain(v.pv)
	}

	return first(func() *Step { return p.retain(v.target) }, func() *Step { return resync(v) }, func() *Step {
		if v.pvc != nil && v.pvc.Status.Phase == corev1.ClaimBound {
			return wait("", "waiting for PVC %s to be unbound", v.PVC)
		}
		step := p.install(v, v.target, p.transfer.Name)
		if p.spec.To != "" && p.copies() {
			step.Object.GetAnnotations()[v1alpha1.AnnotationUnused] = "true"
		}
		return step
	})
}

// detachTarget holds the pod until the receiver's VolumeAttachment is gone, as a pod on any other node has to wait anyway.
// A pod on the same node would take it over, and the target's first name would be Terminating until that pod leaves.
func (p *planner) detachTarget(v *volume) *Step {
	if v.target == nil || !mayBeAttached(v.target) || p.victim() != nil ||
		p.facts.Now.Sub(p.status.CommitTime.Time) > detachTimeout {
		return nil
	}
	return cmp.Or(p.removeAlias(v.target, v.targetPVC), awaitDeletion(v.target))
}
