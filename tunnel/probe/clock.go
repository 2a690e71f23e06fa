//go:build linux

package probe

import "time"

// stallThreshold is how late a timer may fire before the process counts as stalled.
const stallThreshold = 50 * time.Millisecond

// clock measures the time for which the process has been running. It pauses while the process is stopped or its machine
// is suspended, so that probes do not time out merely because their replies were not read.
type clock struct {
	elapsed time.Duration
	last    time.Time
	due     time.Duration // when the next timer should fire
}

// advance moves the clock to now and reports whether the process stalled since the last call.
func (c *clock) advance(now time.Time) (elapsed time.Duration, stalled bool) {
	passed := now.Sub(c.last)
	c.last = now
	if limit := max(c.due-c.elapsed, 0) + stallThreshold; passed > limit {
		passed = limit
		stalled = true
	}
	c.elapsed += passed
	return c.elapsed, stalled
}
