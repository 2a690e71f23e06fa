package informer

import (
	"context"
	"time"

	"k8s.io/utils/clock"
)

// cancellableClock fires all timers when its context is done. The Reflector ignores its context while it backs off from
// a streaming list, and a leader that has lost its Lease has only seconds to stop.
type cancellableClock struct {
	clock.RealClock
	ctx context.Context
}

func (c cancellableClock) After(d time.Duration) <-chan time.Time {
	fired := make(chan time.Time, 1)
	ctx, cancel := context.WithTimeout(c.ctx, d)
	context.AfterFunc(ctx, func() {
		cancel()
		fired <- time.Now()
	})
	return fired
}
