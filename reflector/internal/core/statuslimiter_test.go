package core

import (
	"testing"
	"time"
)

// A peer that keeps changing a pod's status costs home one write per second on average, and the last status is still
// written.
func TestStatusLimiter_StatusesAreBounded(t *testing.T) {
	limiter := new(StatusLimiter)
	k := Key{Name: "web"}
	start := time.Unix(1000, 0)
	writes := 0
	longest := time.Duration(0)
	for at := start; at.Before(start.Add(10 * time.Minute)); at = at.Add(50 * time.Millisecond) {
		wait := limiter.Reserve(k, at)
		longest = max(longest, wait)
		if wait == 0 {
			writes++
		}
	}

	if writes != 10*maxStatusWritesPerMinute || longest > time.Minute {
		t.Errorf("%d writes in ten minutes, the longest wait was %s", writes, longest)
	}
	if wait := limiter.Reserve(Key{Name: "db"}, start); wait != 0 {
		t.Errorf("another pod waits %s", wait)
	}
}
