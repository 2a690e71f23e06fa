package loop

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/util/workqueue"
)

// A key waits for the caches, is retried with backoff, and is requeued on request.
func TestWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Second, time.Hour))
		queue.Add("web")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		start := time.Now()
		var calls, retries []int
		Workers[string]{
			Queue: queue, Count: 1, Synced: func() bool { return time.Since(start) >= 10*time.Second },
			Reconcile: func(context.Context, string) (time.Duration, error) {
				calls = append(calls, int(time.Since(start).Seconds()))
				switch len(calls) {
				case 1, 2, 4:
					return 0, errors.New("conflict")
				case 3:
					return time.Minute, nil
				}
				return 0, nil
			},
			OnError: func(_ string, n int, _ error) { retries = append(retries, n) },
		}.Run(ctx)

		if !slices.Equal(calls, []int{10, 11, 13, 73, 74}) || !slices.Equal(retries, []int{0, 1, 0}) {
			t.Errorf("reconciled at %v s, with the retries %v", calls, retries)
		}
	})
}
