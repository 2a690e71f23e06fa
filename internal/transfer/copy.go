package transfer

import (
	"cmp"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	defaultMaxDowntime = 5 * time.Minute
	// shortRound is a duration that no further round needs to improve on.
	shortRound = time.Second
)

func (p *planner) maxDowntime() time.Duration {
	if p.spec.MaxDowntime == nil {
		return defaultMaxDowntime
	}
	return p.spec.MaxDowntime.Duration
}

// copiesLive reports whether the movers can copy before the stop. They cannot mount a ReadWriteOncePod volume that a pod
// is using.
func (p *planner) copiesLive() bool {
	return p.copies() && (len(p.users()) == 0 || !slices.ContainsFunc(p.volumes(), func(v *volume) bool {
		return slices.Contains(v.pvc.Spec.AccessModes, corev1.ReadWriteOncePod)
	}))
}

// syncMovers runs the movers, and aborts if they cannot succeed.
func (p *planner) syncMovers() *Step {
	if !p.copies() {
		return nil
	}
	query := Step{Kind: SyncMovers, Connect: !slices.ContainsFunc(p.volumes(), p.isProtected)}
	for _, pod := range p.users() {
		if pod.Spec.NodeName != "" && p.facts.Workload.selects(pod) && !isLive(query.Pod) {
			query.Pod = pod
		}
	}
	if step := need(p.facts.SyncMovers, query); step != nil {
		return step
	}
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

// isProtected reports whether the receiver must not write to the target yet: checkTarget has not seen it, or
// DiscardWrites could still take it for intact.
func (p *planner) isProtected(v *volume) bool {
	return v.target == nil || p.overwrites() && v.target.Annotations[v1alpha1.AnnotationOverwrittenBy] == ""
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

func (p *planner) copy() *Step {
	if step := p.awaitReadyToStop(); step != nil {
		return step
	}
	return p.enter(v1alpha1.TransferStopping, "stopping the pod")
}

// awaitReadyToStop waits for everything that would otherwise prolong the downtime.
func (p *planner) awaitReadyToStop() *Step {
	if step := p.syncMovers(); step != nil {
		return step
	}
	copying := p.awaitShortRound()
	switch cause := p.sharing(); {
	case copying != nil && copying.Kind == Wait && copying.reason == "":
		return copying
	case p.spec.Paused:
		return wait(v1alpha1.ReasonTransferPaused, "the pod is not stopped while spec.paused is set")
	case copying != nil:
		return copying
	case cause != "":
		return wait(v1alpha1.ReasonTransferPVCShared, "%s", cause)
	}
	return p.awaitGonePods()
}

// awaitShortRound waits until the final round is predicted to fit into maxDowntime.
func (p *planner) awaitShortRound() *Step {
	if !p.copiesLive() {
		return nil
	}
	if step := p.awaitMovers(); step != nil {
		return step
	}
	m := p.facts.SyncMovers.Value.Status
	predicted, converged := predict(m.Finished)
	// Once the prediction has been too long, rounds that happen to be a little faster are no progress.
	repeating := p.status.Reason == v1alpha1.ReasonTransferDowntimeTooLong && (predicted == 0 || predicted > p.maxDowntime())
	p.recordProgress(!converged && !repeating)
	switch {
	case predicted > p.maxDowntime() && (converged || repeating):
		return wait(v1alpha1.ReasonTransferDowntimeTooLong, "the final copy would take about %s, and maxDowntime is %s: "+
			"raise it, or reduce the writes of the pod", time.Duration(seconds(predicted))*time.Second, p.maxDowntime())
	case !converged || m.Error != "":
		return wait("", "copying while the pod runs, round %d%s", m.Current.Number, detail(m.Error))
	}
	return nil
}

// predict returns the expected duration of the final round, or 0 if that is unknown. converged is true if more rounds
// would not shorten it much.
func predict(rounds []mover.Round) (predicted time.Duration, converged bool) {
	if len(rounds) == 0 {
		return 0, false
	}
	last := rounds[len(rounds)-1]
	switch {
	case last.Duration <= shortRound || last.SentBytes <= last.TotalBytes/100:
		return last.Duration, true
	case len(rounds) == 1:
		return 0, false // it may have sent everything
	}
	return last.Duration, last.Duration >= rounds[len(rounds)-2].Duration/4*3
}

func seconds(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }

// recordProgress copies the report of the movers to the status. needed is true if the transfer waits for this round.
func (p *planner) recordProgress(needed bool) {
	m := p.facts.SyncMovers.Value.Status
	predicted, _ := predict(m.Finished)
	old, now := p.status.Progress, &v1alpha1.TransferProgress{
		Round: m.Current.Number, TotalBytes: m.Current.TotalBytes, CopiedBytes: m.Current.CopiedBytes,
		SentBytes: m.SentBytes, BytesPerSecond: m.BytesPerSecond, PredictedDowntimeSeconds: seconds(predicted),
	}
	if left := now.TotalBytes - now.CopiedBytes; left > 0 && now.BytesPerSecond > 0 {
		now.RemainingSeconds = (left-1)/now.BytesPerSecond + 1
	}
	if needed && (old == nil || old.CopiedBytes != now.CopiedBytes || old.TotalBytes != now.TotalBytes || old.Round != now.Round) {
		p.status.ProgressTime = p.now()
	}
	p.status.Progress = now
}
