// Package loop has the parts that controllers share: running goroutines together, waking one, and working off a queue.
package loop

import (
	"context"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"
)

// RunAll runs each function in a goroutine, and returns when all have returned.
func RunAll(ctx context.Context, runs ...func(context.Context)) {
	var wg sync.WaitGroup
	for _, run := range runs {
		wg.Go(func() { run(ctx) })
	}
	wg.Wait()
}

// Trigger sends to a channel of capacity 1 without blocking, so that several calls wake the receiver once.
func Trigger(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

const (
	// syncPollInterval is the requeue delay while caches have not synced.
	syncPollInterval = 200 * time.Millisecond
	reconcileTimeout = 30 * time.Second
)

// Workers reconcile the keys of a queue.
type Workers[K comparable] struct {
	Queue workqueue.TypedRateLimitingInterface[K]
	Count int
	// Synced reports whether the caches have synced. Keys wait until they have. May be nil.
	Synced func() bool
	// Reconcile returns when to requeue the key, or 0. After an error, the key is retried with backoff.
	Reconcile func(ctx context.Context, key K) (requeueAfter time.Duration, err error)
	// OnError is called for each error before the shutdown. retries counts the earlier failures in a row.
	OnError func(key K, retries int, err error)
}

// Run runs the workers until ctx is done. It then shuts the queue down, and waits for them.
func (w Workers[K]) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for range w.Count {
		wg.Go(func() {
			for w.processNextItem(ctx) {
			}
		})
	}
	<-ctx.Done()
	w.Queue.ShutDown()
	wg.Wait()
}

func (w Workers[K]) processNextItem(ctx context.Context) bool {
	key, quit := w.Queue.Get()
	if quit {
		return false
	}
	defer w.Queue.Done(key)

	if w.Synced != nil && !w.Synced() {
		w.Queue.AddAfter(key, syncPollInterval)
		return true
	}

	reconcileCtx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()

	after, err := w.Reconcile(reconcileCtx, key)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		w.OnError(key, w.Queue.NumRequeues(key), err)
		w.Queue.AddRateLimited(key)
	default:
		w.Queue.Forget(key)
		if after > 0 {
			w.Queue.AddAfter(key, after)
		}
	}

	return true
}
