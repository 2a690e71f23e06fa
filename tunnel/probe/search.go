//go:build linux

package probe

import "time"

// mtuSearch finds the largest packet size that passes. Its probes exceed the current MTU, so their loss does not count
// against the path (RFC 8899, section 5.3). It tries the upper limit first, which usually passes, and then bisects.
type mtuSearch struct {
	active       bool
	at           time.Duration // time of the next step if active, otherwise of the next search
	lo, hi       int           // lo passes; sizes above hi do not
	size         int           // the size under test
	attempts     int
	fallbacks    int // recent fallbacks to the base MTU
	lastFallback time.Duration
}

// begin starts a search between a confirmed size and the limit.
func (s *mtuSearch) begin(now time.Duration, confirmed, limit int) {
	s.active = true
	s.at = now
	s.lo = confirmed
	s.hi = limit
	s.size = limit
	s.attempts = 0
}

// stop deactivates the search and schedules the next one.
func (s *mtuSearch) stop(next time.Duration) {
	s.active = false
	s.at = next
}

// step returns the size of the probe to send now, or 0, and whether the search is finished.
func (s *mtuSearch) step(now, timeout time.Duration) (size int, done bool) {
	if now < s.at {
		return 0, false
	}
	if s.attempts == searchAttempts {
		return 0, s.recordFailure(now, s.size)
	}

	s.attempts++
	s.at = now + searchRetryInterval
	if s.attempts == searchAttempts {
		s.at = now + timeout
	}
	return s.size, false
}

// recordFailure records that size does not pass, and reports whether the search is finished.
func (s *mtuSearch) recordFailure(now time.Duration, size int) bool {
	s.hi = min(s.hi, size-1)
	return s.bisect(now)
}

// recordSuccess records that size passes, and reports whether the search is finished.
func (s *mtuSearch) recordSuccess(now time.Duration, size int) bool {
	if size <= s.lo {
		return false
	}
	s.lo = size
	return s.bisect(now)
}

func (s *mtuSearch) bisect(now time.Duration) bool {
	if s.hi-s.lo < searchPrecision {
		return true
	}
	s.size = (s.lo + s.hi + 1) / 2
	s.attempts = 0
	s.at = now
	return false
}

// recordFallback records that a confirmed MTU stopped passing, and returns the time of the next search, with
// exponential backoff.
func (s *mtuSearch) recordFallback(now time.Duration) time.Duration {
	if now-s.lastFallback > 2*searchInterval {
		s.fallbacks = 0
	}
	s.fallbacks++
	s.lastFallback = now
	return now + min(time.Second<<min(s.fallbacks-1, 10), searchInterval)
}
