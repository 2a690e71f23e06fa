package informer

import (
	"context"
	"time"

	"k8s.io/utils/clock"
)

// cancellableClock ends every wait when its context does. The Reflector ignores its context while it backs off from a streaming list, and a
// leader that has lost its Lease has only seconds to stop.
type cancellableClock struct {
	clock.RealClock
	ctx context.Context
}

func (c cancellableClock) After(d time.Duration) <-chan time.Time {
	over := make(chan time.Time, 1)
	ctx, cancel := context.WithTimeout(c.ctx, d)
	context.AfterFunc(ctx, func() {
		cancel()
		over <- time.Now()
	})
	return over
}
