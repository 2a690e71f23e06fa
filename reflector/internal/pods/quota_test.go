package pods

import (
	"testing"

	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// Each released pod earns a few early retries, however many pods wait.
func TestQuotaWaiters(t *testing.T) {
	var r quotaWaiters
	pod := func(i int) core.Key { return core.Key{Name: string(rune('a' + i))} }
	for i := range 10 {
		if wait := r.add(pod(i)); wait != core.RejectedRetryInterval {
			t.Errorf("pod %d is retried after %s although no quota was released", i, wait)
		}
	}

	next, ok := r.release()
	if !ok {
		t.Fatal("no pod is retried after quota was released")
	}
	if wait := r.add(next); wait != quotaRetryInterval {
		t.Errorf("the quota has not caught up yet: the next retry is after %s", wait)
	}
	if wait := r.add(next); wait != core.RejectedRetryInterval {
		t.Errorf("another pod has used the quota: the next retry is after %s", wait)
	}

	for range 10 {
		r.release()
	}

	if next, ok := r.release(); ok {
		t.Errorf("%v still waits", next)
	}

	quick := 0
	for range 1000 {
		r.release()
	}

	for r.add(pod(0)) == quotaRetryInterval {
		quick++
	}

	if quick > maxQuotaRetries {
		t.Errorf("%d early retries have accumulated", quick)
	}
}
