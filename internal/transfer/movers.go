package transfer

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/transfer/movers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A transfer that goes home or is a rollback stops reserving capacity for the pod if its receiver is still not ready
// after reservationTimeout without progress. The shorter timeout applies while the workload's pod is down.
const (
	reservationTimeout       = 3 * time.Minute
	reservationTimeoutIfDown = 30 * time.Second
)

// moverSpec returns what all movers need to know.
func (p *planner) moverSpec() movers.Spec {
	spec := movers.Spec{Transfer: p.transfer, Template: &corev1.PodTemplateSpec{}}
	if p.facts.Workload != nil {
		spec.Template = p.facts.Workload.Template
	}

	for _, v := range p.volumes() {
		spec.SourcePVCs = append(spec.SourcePVCs, v.SourcePVC)
		spec.TargetPVCs = append(spec.TargetPVCs, v.TargetPVC)
	}

	for _, pod := range p.users() {
		if pod.Spec.NodeName != "" && p.facts.Workload.selects(pod) && !isLive(spec.Pod) {
			spec.Pod = pod
		}
	}
	return spec
}

// reserves reports whether the receiver holds the requests and the images of the workload's next pod.
func (p *planner) reserves() bool {
	return p.needsPod() && !p.status.Unreserved && !p.spec.Skips(v1alpha1.TransferCheckReservation)
}

// syncMovers runs the movers, and aborts if they cannot succeed.
func (p *planner) syncMovers() *Step {
	if !p.copies() {
		return nil
	}

	spec := p.moverSpec()
	spec.Connect = !slices.ContainsFunc(p.volumes(), p.isProtected)
	spec.Reserve = p.reserves()
	spec.NoSender = p.isOffline() && p.status.Phase != v1alpha1.TransferFinalizing
	spec.Hold = p.needsPod() && !p.isExclusive()
	if step := need(p.facts.SyncMovers, Step{Kind: SyncMovers, Movers: spec}); step != nil {
		return step
	}

	p.limitReservation()
	switch m := p.facts.SyncMovers.Value; {
	case m.Refused != "":
		return p.abort(v1alpha1.ReasonTransferCopyFailed, "%s", m.Refused)
	case m.Status != nil && m.Status.Fatal:
		return p.abort(v1alpha1.ReasonTransferCopyFailed, "the copy failed%s", detail(m.Status.Error))
	case m.Started && p.overwrites():
		return p.each(p.markOverwritten)()
	}

	return nil
}

// isProtected reports whether the receiver must not write to the target disk yet. Either checkTarget has not seen the
// disk, or it is a retained disk that is not marked as overwritten, so that DiscardWrites could still take it for
// intact.
func (p *planner) isProtected(v *volume) bool {
	return v.target == nil || (p.overwrites() && v.target.Annotations[v1alpha1.AnnotationOverwrittenBy] == "")
}

// markOverwritten gives up the content of a retained disk. That happens as late as possible, because DiscardWrites is the
// only way back if the movers never start.
func (p *planner) markOverwritten(v *volume) *Step {
	if !p.isProtected(v) {
		return nil
	}
	return patch(v.target, func(pv *corev1.PersistentVolume) { pv.Annotations[v1alpha1.AnnotationOverwrittenBy] = p.transfer.Name })
}

// awaitMovers waits until the movers are connected.
func (p *planner) awaitMovers() *Step {
	m := p.facts.SyncMovers.Value
	switch {
	case m.Status == nil:
		return wait(v1alpha1.ReasonTransferMoversNotReady, "%s", cmp.Or(m.Waiting, "waiting for the movers"))
	case !m.Status.Connected:
		return wait(v1alpha1.ReasonTransferMoversNotReady, "%s",
			cmp.Or(m.Waiting, "waiting for the movers to connect"+detail(m.Status.Error)))
	}
	return nil
}

// awaitReceiver waits until the receiver runs, which proves that the pod can start at the destination.
func (p *planner) awaitReceiver() *Step {
	if m := p.facts.SyncMovers.Value; p.copies() && !m.ReceiverReady {
		return wait(v1alpha1.ReasonTransferMoversNotReady, "%s", cmp.Or(m.Waiting, "waiting for the receiver"))
	}
	return nil
}

// limitReservation gives up reserving capacity for the pod if the receiver is not ready in time. It applies only to a
// transfer that goes home or is a rollback, which a full destination must not block.
func (p *planner) limitReservation() {
	timeout := reservationTimeout
	if p.status.PodDown {
		timeout = reservationTimeoutIfDown
	}
	if p.spec.IsWayBack() && p.reserves() && !p.facts.SyncMovers.Value.ReceiverReady && p.since(p.status.ProgressTime) > timeout {
		p.status.Unreserved = true
	}
}
