//go:build linux

package probe

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestPodProber: a pod that never answers is soon reported as unreachable. A pod that has answered is reported only
// after the grace period.
func TestPodProber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answers, silent atomic.Bool
		changes := 0
		p := NewPodProber(func() { changes++ })
		p.probe = func(context.Context, Pod) podResult {
			if answers.Load() {
				return podReachable
			}
			<-time.After(podProbeTimeout)
			if silent.Load() {
				return nodeSilent
			}
			return podUnreachable
		}

		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { p.Run(ctx) })
		defer func() {
			stop()
			running.Wait()
		}()

		pod := Pod{Peer: "cloud", Remote: netip.MustParseAddr("10.2.0.7")}
		p.Set([]Pod{pod})
		expect := func(after time.Duration, what string, wantUnreachable int, wantUndecided bool) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			got, undecided := p.Unreached("cloud")
			if len(got) != wantUnreachable || undecided != wantUndecided {
				t.Errorf("%s: %v are unreachable, undecided %t; want %d, %t", what, got, undecided, wantUnreachable, wantUndecided)
			}
		}

		expect(podProbeTimeout+podProbeTimeout/2, "no answer yet", 0, true)
		expect(2*time.Second, "no answer", 1, false)
		answers.Store(true)
		expect(6*time.Second, "it answers", 0, false)
		answers.Store(false)
		expect(time.Minute, "within the grace period", 0, false)
		expect(time.Minute, "after the grace period", 1, false)
		if changes < 2 {
			t.Errorf("%d change notifications, want at least 2", changes)
		}

		p.Set(nil)
		expect(0, "pod removed", 0, false)
		p.Set([]Pod{pod})
		expect(podProbeTimeout/2, "pod added again", 0, true)
		silent.Store(true)
		expect(10*time.Second, "its node has no agent", 0, false)
		if other, _ := p.Unreached("other"); len(other) > 0 {
			t.Errorf("pods of another peer: %v", other)
		}
	})
}
