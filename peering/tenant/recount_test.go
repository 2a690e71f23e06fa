package tenant

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// A quota that overcounts for a while is recounted, and its limits change each time.
func TestRecounts(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	r := &recounts{}
	limit := func() int64 {
		hard := amounts{corev1.ResourcePods: 500_000}
		r.mark("shop", hard)
		return hard[corev1.ResourceQuotas]
	}

	if got := limit(); got != 0 {
		t.Errorf("the limits of an accurate quota changed: %d", got)
	}

	var before int64
	for i, row := range []struct {
		after           time.Duration
		counted, actual int64
		want            bool
		why             string
	}{
		{0, 3, 3, false, "it is right"},
		{time.Second, 5, 3, false, "two are being created"},
		{time.Second, 5, 5, false, "they exist"},
		{time.Second, 500, 5, false, "it counts too many"},
		{overcountGracePeriod - 1, 500, 5, false, "for a moment"},
		{1, 500, 5, true, "for long"},
		{time.Second, 500, 5, false, "Kubernetes is counting"},
		{overcountGracePeriod, 480, 5, true, "it was wrong again meanwhile"},
		{time.Second, 4, 5, false, "it lags behind"},
	} {
		now = now.Add(row.after)
		if got := r.observe("shop", row.counted, row.actual, now); got != row.want {
			t.Errorf("step %d, %s: recount %v, want %v", i, row.why, got, row.want)
		}
		if current := limit(); (current != before) != row.want {
			t.Errorf("step %d, %s: the limit was %d and is %d", i, row.why, before, current)
		} else {
			before = current
		}
	}
}
