package placement

import (
	"fmt"
	"time"
)

// recordFitting records in History.Room how many pods fit at home now, and returns how many did for a whole window,
// and when that number grows without a change, if it does.
func (p *pass) recordFitting(key string, window time.Duration, fitting int) (stable int, next time.Time) {
	samples := addSample(p.in.History.Room[key], Sample{p.in.Now, fitting})
	windowStart := p.in.Now.Add(-window)
	for len(samples) > 1 && !samples[1].At.After(windowStart) {
		samples = samples[1:]
	}

	p.out.History.Room[key] = samples
	for _, s := range samples {
		if s.At.After(windowStart) && s.Count > stable {
			return stable, s.At.Add(window)
		}
		stable = s.Count
	}
	return stable, time.Time{}
}

// updateReturnBackoff evaluates the last time that pods of a policy came home. If a pod became unschedulable soon
// afterwards, the estimate was too high or the load is back. The stabilization window then doubles, so that pods do not
// flap.
func (p *pass) updateReturnBackoff(r *policyState, rejected *candidatePod) {
	last, known := p.in.History.Returned[r.key()]
	if !known {
		return
	}

	switch window := r.stabilization << last.Failed; {
	case last.Last.IsZero():
	case rejected != nil && !rejected.CreationTimestamp.Time.Before(last.Last.Truncate(time.Second)):
		last = Return{Failed: min(last.Failed+1, maxBackoffDoublings)}
	case p.in.Now.Sub(last.Last) > window:
		last = Return{}
	}

	if last != (Return{}) {
		p.out.History.Returned[r.key()] = last
	}

	r.failedReturns = last.Failed
	r.stabilization = r.stabilization << last.Failed
}

// addSample returns samples with one more, without modifying its argument. Samples with an equal or higher count merge
// into the new one, which takes the time of the oldest: at least that many pods have fit since then.
func addSample(samples []Sample, sample Sample) []Sample {
	k := len(samples)
	for k > 0 && samples[k-1].Count >= sample.Count {
		k--
		sample.At = samples[k].At
	}
	out := make([]Sample, 0, k+1)
	return append(append(out, samples[:k]...), sample)
}

// heldReason explains why no pod comes home. The message does not change merely because time passes.
func (p *pass) heldReason(r *policyState, h *returnPlanner, fitting int, why string) string {
	samples := p.out.History.Room[r.key()]
	switch {
	case h.slots <= 0:
		return "other pods of the policy are still moving, or not Ready at home yet"
	case h.blocked != nil:
		return fmt.Sprintf("%s stays in %s: %s", h.blocked.Name, h.blocked.node.place, h.blocked.Stays)
	case h.unsettled != nil:
		return fmt.Sprintf("not all replicas of the controller of %s are Ready", h.unsettled.Name)
	case h.unready > 0:
		return fmt.Sprintf("%s in peers not Ready", formatPodCount(h.unready))
	case fitting == 0:
		return "there is no capacity at home: " + why
	case r.returnsOnRequest():
		return "comeHome.when is OnRequest: run spillway repatriate to bring them home"
	case r.state.Returnable == 0:
		since := samples[len(samples)-1]
		for _, s := range samples {
			if s.Count > 0 {
				since = s
				break
			}
		}

		held := fmt.Sprintf("home has had capacity for %s since %s; the move home starts at %s if that lasts", formatPodCount(since.Count),
			formatTime(since.At), formatTime(since.At.Add(r.stabilization)))
		if r.failedReturns > 0 {
			held += fmt.Sprintf(" (the stabilization window is %s, because home filled up again soon after each of the last %d returns)",
				r.stabilization, r.failedReturns)
		}
		return held
	}

	return "the free capacity at home is reserved for pods that are already moving"
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func formatPodCount(n int) string {
	if n == 1 {
		return "1 pod"
	}
	return fmt.Sprintf("%d pods", n)
}
