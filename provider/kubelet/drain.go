package kubelet

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
)

// Drain keeps the kubelet APIs of a terminating process running after their nodes have stopped, so that streams can
// finish without delaying the next leader. A nil Drain keeps nothing running. It is safe for concurrent use.
type Drain struct {
	terminating <-chan struct{}
	idle        chan struct{} // capacity 1; signaled when the last request ends

	mu       sync.Mutex
	requests int      // guarded by mu
	stops    []func() // guarded by mu
}

// NewDrain returns a Drain for a process that is terminating once the channel is closed.
func NewDrain(terminating <-chan struct{}) *Drain {
	return &Drain{terminating: terminating, idle: make(chan struct{}, 1)}
}

// Wait waits until no request is in flight or the deadline has passed, and then stops the APIs. Call it after every
// call of Server.Serve has returned.
func (d *Drain) Wait(deadline time.Time) {
	timeout := time.NewTimer(time.Until(deadline))
	defer timeout.Stop()

	for expired := false; !expired && d.add(0) > 0; {
		select {
		case <-d.idle:
		case <-timeout.C:
			expired = true
		}
	}

	d.mu.Lock()
	stops := d.stops
	d.stops = nil
	d.mu.Unlock()

	for _, stop := range stops {
		stop()
	}
}

// add changes the number of requests in flight, and returns it.
func (d *Drain) add(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.requests += n
	if d.requests == 0 && n < 0 {
		loop.Trigger(d.idle)
	}
	return d.requests
}

// track counts the requests of a handler.
func (d *Drain) track(next http.Handler) http.Handler {
	if d == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.add(1)
		defer d.add(-1)
		next.ServeHTTP(w, r)
	})
}

// run calls serve, and cancels it when ctx is done. If the process is terminating at that moment, run returns while
// serve continues, so that open streams can finish. Wait cancels serve later.
func (d *Drain) run(ctx context.Context, serve func(context.Context) error) error {
	if d == nil {
		return serve(ctx)
	}

	serveCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan error, 1)
	go func() {
		defer cancel()
		done <- serve(serveCtx)
	}()

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}

	select {
	case <-d.terminating:
		d.mu.Lock()
		defer d.mu.Unlock()
		d.stops = append(d.stops, func() {
			cancel()
			<-done
		})
		return nil
	default:
		cancel()
		return <-done
	}
}
