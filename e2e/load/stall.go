package load

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// StallAfter is the latency above which a request counts as failed, unless the control shares the stall.
	StallAfter = 5 * time.Second
	// Timeout is the request timeout for a run with a control. It lets a request outlast a stall of the machine.
	Timeout = 30 * time.Second

	timeFormat = "15:04:05.000"
)

func (r Request) end() time.Time { return r.Start.Add(r.Took) }

// controlDuring returns the longest time for which a slow control request and r were both waiting.
func (s Summary) controlDuring(r Request) (longest time.Duration) {
	for _, c := range s.SlowControl {
		longest = max(longest, min(r.Took, c.Took, r.end().Sub(c.Start), c.end().Sub(r.Start)))
	}
	return longest
}

// Stalled returns the requests that took longer than StallAfter. It leaves out a request if a control request waited
// for at least half of its duration, because then the whole machine has stalled. Half is enough since TCP's backoff
// doubles: a request can end twice as late as the stall that delayed it.
func (s Summary) Stalled() []Request {
	return slices.DeleteFunc(slices.Clone(s.Slow), func(r Request) bool { return r.Took <= StallAfter || s.controlDuring(r) >= r.Took/2 })
}

// DescribeSlow describes the slow requests, and how the control fared meanwhile. It returns "" if there are none.
func (s Summary) DescribeSlow() string {
	if len(s.Slow) == 0 {
		return ""
	}

	candidates := s.Slow
	text := fmt.Sprintf("%d requests took more than %s", len(s.Slow), SlowAfter)
	if stalled := s.Stalled(); len(stalled) > 0 {
		candidates = stalled
		text += fmt.Sprintf(", and %d stalled for more than %s without the control", len(stalled), StallAfter)
	}

	worst := slices.MaxFunc(candidates, func(a, b Request) int { return cmp.Compare(a.Took, b.Took) })
	control := "was not slow"
	if d := s.controlDuring(worst); d > 0 {
		control = "waited for " + d.Round(time.Millisecond).String()
	}

	return fmt.Sprintf("%s; one took %s from %s UTC, while the control without Spillway %s", text, worst.Took.Round(time.Millisecond),
		worst.Start.UTC().Format(timeFormat), control)
}
