//go:build linux

package mover

import "time"

// throttleStep is the granularity of a throttle. It limits both the length of a burst and the time until a new rate
// takes effect.
const throttleStep = 100 * time.Millisecond

// throttle is a token bucket whose rate can change at any time.
type throttle struct {
	debt float64 // the bytes that were charged beyond what the rate has allowed so far
	last time.Time
}

// delay accounts for cost bytes. It returns how long to wait before asking again with a cost of 0, or 0 to go ahead.
func (t *throttle) delay(now time.Time, cost int, bytesPerSecond int64) time.Duration {
	if bytesPerSecond <= 0 {
		*t = throttle{}
		return 0
	}
	rate := float64(bytesPerSecond)
	t.debt = max(t.debt-now.Sub(t.last).Seconds()*rate, -throttleStep.Seconds()*rate) + float64(cost)
	t.last = now
	return time.Duration(min(max(t.debt, 0)/rate, throttleStep.Seconds()) * float64(time.Second))
}
