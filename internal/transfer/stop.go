package transfer

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// stop evicts the pod, and waits for its end. Kubernetes takes up to a minute longer to detach a volume that is fenced
// before that. A successor that slips past the gate is evicted after the fence, which keeps the next one from starting.
func (p *planner) stop() *Step {
	if step := p.each(p.hold)(); step != nil {
		return step
	}

	users := p.users()
	terminating := slices.IndexFunc(users, func(pod *corev1.Pod) bool { return !isLive(pod) })
	if p.status.StopTime == nil {
		if terminating < 0 && p.victim() != nil {
			return first(p.awaitReadyToStop, p.evict) // a PodDisruptionBudget can delay this for long
		}
		p.status.StopTime = p.now()
	}

	if terminating >= 0 {
		return p.awaitPod(users[terminating])
	}

	p.status.FenceTime = new(metav1.NewMicroTime(p.facts.Now))
	return p.enter(v1alpha1.TransferFencing, "unbinding the PVCs")
}

// fenceVolumes fences the source, and proves that nothing writes to it. The finalizer stays on the pod until then, so
// that a StatefulSet creates no successor in between.
func (p *planner) fenceVolumes() *Step {
	if step := first(p.each(p.hold), p.each(p.fence), p.releasePods, p.evict, p.each(resync), p.proveStopped); step != nil {
		return step
	}
	if !p.copies() {
		return p.commit(&mover.Status{})
	}
	p.status.Nonce = p.facts.Nonce
	return p.enter(v1alpha1.TransferFinalizing, "copying the last changes")
}

// finalize runs the final round. A round counts only if the proof held from before its start, so any doubt leads back to
// Fencing and to a new nonce.
func (p *planner) finalize() *Step {
	switch doubt := first(p.each(p.fence), p.proveStopped); {
	case doubt != nil && doubt.Kind.IsQuery():
		return doubt
	case doubt != nil:
		return p.enter(v1alpha1.TransferFencing, "verifying again that no pod uses the PVCs")
	}

	if step := p.syncMovers(); step != nil {
		return step
	}

	m := p.facts.SyncMovers.Value.Status
	switch {
	case m == nil:
		return first(p.each(resync), p.awaitMovers)
	case m.Current.Nonce != p.status.Nonce:
		return &Step{Kind: StartFinalRound, Object: p.transfer}
	}

	p.recordProgress(true)
	switch {
	case m.Current.IsVerified(p.status.Nonce):
		return p.commit(m)
	case m.Current.SourceDigest != "" && m.Current.TargetDigest != "":
		return p.enter(v1alpha1.TransferFencing, "the copy differs from the source: repeating the final round")
	}
	return first(p.each(resync), p.awaitMovers, func() *Step { return wait("", "copying the last changes%s", detail(m.Error)) })
}

// commit makes the target the current copy.
func (p *planner) commit(m *mover.Status) *Step {
	if step := p.each(p.checkTwin)(); step != nil {
		return step
	}

	p.status.Digest = m.Current.SourceDigest
	p.status.Restricted = m.Restricted
	p.status.CommitTime = p.now()
	p.status.Pods = nil
	if m.Current.Skips.Bytes > 0 {
		p.status.Audit = v1alpha1.AuditRequired
	}
	return p.enter(v1alpha1.TransferSwitching, "replacing the volumes")
}

// checkTwin verifies that the peer still has the PVC that received the data.
func (p *planner) checkTwin(v *volume) *Step {
	if p.spec.To == "" {
		return nil
	}
	twin, step := p.twinOf(v.target)
	if step == nil && (twin == nil || twin.UID != v.TargetTwinUID) {
		return p.abort(v1alpha1.ReasonTransferTargetLost, "PVC %s in peer %s was deleted or replaced", v.TargetTwin, p.spec.To)
	}
	return step
}

// isOverdue reports whether the pod has been down for too long. DiscardWrites has no limit, because its source is what
// the user wants to get away from. Neither has a pod that was down anyway.
func (p *planner) isOverdue() bool {
	recorded := &p.transfer.Status
	switch {
	case !p.copies() || recorded.PodDown || recorded.StopTime == nil:
		return false
	case recorded.FenceTime != nil:
		return p.facts.Now.Sub(recorded.FenceTime.Time) > p.maxDowntime()
	case p.status.Phase != v1alpha1.TransferStopping:
		return false
	}

	var grace int64
	for _, pod := range p.status.Pods {
		grace = max(grace, pod.GracePeriodSeconds)
	}
	return p.facts.Now.Sub(recorded.StopTime.Time)-time.Duration(grace)*time.Second > p.maxDowntime()
}

// abortOverdue aborts instead of taking a step.
func (p *planner) abortOverdue(step *Step) *Step {
	doing := p.transfer.Status.Message
	if step.Kind == Wait {
		doing = step.message
	}
	return p.abort(v1alpha1.ReasonTransferOverran, "the pod was down for longer than maxDowntime, %s (%s)", p.maxDowntime(), doing)
}
