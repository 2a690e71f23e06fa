package transfer

import (
	"math"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// shortRound is the duration up to which a round of copying counts as converged: more rounds could not shorten the
	// downtime noticeably.
	shortRound = time.Second
	// minObservation is how long a transfer watches which files change before it relies on skipping the others. A
	// database rewrites many files at a checkpoint.
	minObservation = 10 * time.Minute
)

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
		return wait(v1alpha1.ReasonTransferDowntimeTooLong, "the final copy would take about %s, and maxDowntime is %s: %s",
			time.Duration(seconds(predicted))*time.Second, p.maxDowntime(), p.downtimeAdvice())
	case !converged || m.Error != "":
		return wait("", "copying while the pod runs, round %d%s", m.Current.Number, detail(m.Error))
	}

	skips := m.Finished[len(m.Finished)-1].Skips
	if skips.Observed < minObservation && predicted+readTime(skips, skips.Bytes-skips.ChangedBytes) > p.maxDowntime() {
		p.countAsProgress()
		return wait("", "observing for %s which files change, because reading all would exceed maxDowntime", minObservation)
	}
	return nil
}

// awaitOfflineLimit waits until maxDowntime covers an offline copy. No mover can measure the data while the pod runs, so the
// volumes count as full.
func (p *planner) awaitOfflineLimit() *Step {
	if !p.copies() || !p.isOffline() || p.status.PodDown {
		return nil
	}

	var capacity resource.Quantity
	for _, v := range p.volumes() {
		capacity.Add(v.Capacity)
	}

	estimate := volumes.EstimateCopy(capacity.Value())
	if estimate <= p.maxDowntime() {
		return nil
	}

	return wait(v1alpha1.ReasonTransferDowntimeTooLong, "an offline copy of up to %s would take %s at %d MiB/s, and maxDowntime is %s: "+
		"raise it to at least %[2]s; the pod is down only for as long as its data takes",
		capacity.String(), estimate, volumes.AssumedCopyRate, p.maxDowntime())
}

func (p *planner) downtimeAdvice() string {
	switch {
	case p.spec.FinalCopy != v1alpha1.FinalCopyChanged:
		return "raise it, or read only changed files with --final-copy=changed"
	case p.status.Progress.ReadsAll:
		return "raise it; all files are read, because the source is neither ext4 nor xfs"
	}
	return "raise it, or reduce the writes of the pod"
}

// readTime returns how long reading skipped data would take.
func readTime(skips mover.Skips, bytes int64) time.Duration {
	// bounds, because the statistics may come from a peer
	const (
		minRate    = 1 << 20
		maxSeconds = 1 << 24
	)
	return time.Duration(min(max(float64(bytes), 0)/float64(max(skips.BytesPerSecond, minRate)), maxSeconds) * float64(time.Second))
}

// predict returns the expected duration of the final round, or 0 if that is unknown. converged is true if more rounds
// would not shorten it much. A file that has changed since the transfer began is expected to change again: a database
// rewrites at its shutdown what the last round could skip.
func predict(rounds []mover.Round) (predicted time.Duration, converged bool) {
	if len(rounds) == 0 {
		return 0, false
	}

	last := rounds[len(rounds)-1]
	predicted = last.Duration + readTime(last.Skips, last.Skips.ChangedBytes)
	switch {
	case last.Duration <= shortRound:
		return predicted, true
	case last.Skips.Settling:
		return 0, false
	case last.SentBytes <= last.TotalBytes/100:
		return predicted, true
	case len(rounds) == 1:
		return 0, false // the first round may have sent all data, so it does not predict the next
	}

	return predicted, last.Duration >= rounds[len(rounds)-2].Duration/4*3
}

func seconds(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }

// recordProgress copies the report of the movers to the status. needed is true if the transfer waits for this round.
func (p *planner) recordProgress(needed bool) {
	m := p.facts.SyncMovers.Value.Status
	predicted, _ := predict(m.Finished)
	old := p.status.Progress
	now := &v1alpha1.TransferProgress{
		Round: m.Current.Number, TotalBytes: m.Current.TotalBytes, CopiedBytes: m.Current.CopiedBytes,
		SentBytes: m.SentBytes, BytesPerSecond: m.BytesPerSecond, PredictedDowntimeSeconds: seconds(predicted),
	}
	now.ReadsAll = m.Current.Skips.Unsupported
	if m.Current.SourceDigest != "" {
		now.SkippedBytes = m.Current.Skips.Bytes
	} else if len(m.Finished) > 0 {
		last := m.Finished[len(m.Finished)-1].Skips
		now.SkippedBytes = last.Bytes
		now.ReadsAll = last.Unsupported
	}

	if left := now.TotalBytes - now.CopiedBytes; left > 0 && now.BytesPerSecond > 0 {
		now.RemainingSeconds = (left-1)/now.BytesPerSecond + 1
	}

	advanced := old == nil || old.CopiedBytes != now.CopiedBytes || old.TotalBytes != now.TotalBytes || old.Round != now.Round
	if needed && advanced {
		p.status.ProgressTime = p.now()
	}
	p.status.Progress = now
}
