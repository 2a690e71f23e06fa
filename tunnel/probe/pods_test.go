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

// TestPodProber: a pod that never answers is cut off soon, one that did only when it cannot be a pod that has ended.
func TestPodProber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answers, silent atomic.Bool
		told := 0
		p := NewPodProber(func() { told++ })
		p.ask = func(context.Context, Pod) found {
			if answers.Load() {
				return podReached
			}
			<-time.After(podAnswer)
			if silent.Load() {
				return nodeSilent
			}
			return podCut
		}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { p.Run(ctx) })
		defer func() { stop(); running.Wait() }()
		pod := Pod{Peer: "cloud", Remote: netip.MustParseAddr("10.2.0.7")}
		p.Set([]Pod{pod})
		expect := func(after time.Duration, what string, cut int, undecided bool) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			got, open := p.Unreached("cloud")
			if len(got) != cut || open != undecided {
				t.Errorf("%s: %v are cut off, undecided %t; want %d, %t", what, got, open, cut, undecided)
			}
		}
		expect(podAnswer+podAnswer/2, "no answer yet", 0, true)
		expect(2*time.Second, "no answer", 1, false)
		answers.Store(true)
		expect(6*time.Second, "it answers", 0, false)
		answers.Store(false)
		expect(time.Minute, "it may have ended", 0, false)
		expect(time.Minute, "another would be announced by now", 1, false)
		if told < 2 {
			t.Errorf("told of %d changes", told)
		}
		p.Set(nil)
		expect(0, "nobody asks for it", 0, false)
		p.Set([]Pod{pod})
		expect(podAnswer/2, "it is new again", 0, true)
		silent.Store(true)
		expect(10*time.Second, "its node has no agent", 0, false)
		if other, _ := p.Unreached("other"); len(other) > 0 {
			t.Errorf("pods of another peer: %v", other)
		}
	})
}
