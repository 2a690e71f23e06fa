//go:build linux

package probe

import (
	"slices"
	"time"
)

// rttEstimator tracks recent round-trip times.
type rttEstimator struct {
	last         [15]time.Duration
	n            int
	srtt, rttvar time.Duration // RFC 6298
}

func (r *rttEstimator) add(d time.Duration) {
	r.last[r.n%len(r.last)] = d
	if r.n == 0 {
		r.srtt = d
		r.rttvar = d / 2
	} else {
		r.rttvar += (max(r.srtt-d, d-r.srtt) - r.rttvar) / 4
		r.srtt += (d - r.srtt) / 8
	}
	r.n++
}

func (r *rttEstimator) median() time.Duration {
	n := min(r.n, len(r.last))
	if n == 0 {
		return 0
	}
	sorted := r.last
	slices.Sort(sorted[:n])
	return sorted[n/2]
}

// timeout returns how long to wait for a reply before starting quick retries. Later replies still count.
func (r *rttEstimator) timeout() time.Duration {
	if r.n == 0 {
		return initialTimeout
	}
	return min(max(r.srtt+max(4*r.rttvar, minTimeout/2), minTimeout), maxTimeout)
}

// lossWindow tracks the outcomes of the last 100 probes.
type lossWindow struct {
	lost  [100]bool
	n     int // probes so far
	total int // lost among the last 100
}

// add records the outcome of a probe and returns its index.
func (w *lossWindow) add(lost bool) int {
	w.set(w.n, lost)
	w.n++
	return w.n - 1
}

// markReceived corrects the outcome of a probe whose reply arrived late.
func (w *lossWindow) markReceived(index int) {
	if index >= w.n-len(w.lost) {
		w.set(index, false)
	}
}

func (w *lossWindow) set(index int, lost bool) {
	slot := &w.lost[index%len(w.lost)]
	if *slot {
		w.total--
	}
	if lost {
		w.total++
	}
	*slot = lost
}

func (w *lossWindow) percent() int {
	if w.n == 0 {
		return 0
	}
	return w.total * 100 / min(w.n, len(w.lost))
}

// tokenBucket is a rate limiter with a burst of one second's worth of tokens.
type tokenBucket struct {
	tokens float64
	last   time.Duration
}

func (b *tokenBucket) allow(now time.Duration, perSecond float64) bool {
	b.tokens = min(b.tokens+(now-b.last).Seconds()*perSecond, perSecond)
	b.last = now
	if b.tokens < 1 {
		return false
	}
	b.tokens--
	return true
}
