package view

import (
	"context"
	"sync"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
)

// onDemand runs a task only while this node needs it, such as a watch that only gateways have.
type onDemand struct {
	wakeCh chan struct{} // signals that the task may have to start or stop
}

func newOnDemand() onDemand { return onDemand{make(chan struct{}, 1)} }

// wake makes run check again whether the task is needed. It does not block.
func (d onDemand) wake() { loop.Trigger(d.wakeCh) }

// run runs task while needed returns true, until ctx is done. Two runs of task never overlap.
func (d onDemand) run(ctx context.Context, needed func() bool, task func(context.Context)) {
	for d.wait(ctx, needed) {
		taskCtx, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() { task(taskCtx) })
		d.wait(ctx, func() bool { return !needed() })
		stop()
		wg.Wait()
	}
}

// wait blocks until condition is true. It returns false if ctx is done.
func (d onDemand) wait(ctx context.Context, condition func() bool) bool {
	for !condition() {
		select {
		case <-ctx.Done():
			return false
		case <-d.wakeCh:
		}
	}
	return ctx.Err() == nil
}
