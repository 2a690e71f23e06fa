//go:build linux

package framework

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollUntil_ReturnsLastNonTimeoutError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		polls := 0
		err := PollUntil(t.Context(), time.Second, func(ctx context.Context) error {
			polls++
			if polls > 3 {
				<-ctx.Done()
				return ctx.Err()
			}
			return errors.New("it rains")
		})
		if err == nil || !strings.Contains(err.Error(), "not within 1s: it rains") {
			t.Errorf("got %v", err)
		}

		start := time.Now()
		err = PollUntil(t.Context(), time.Minute, func(context.Context) error {
			if time.Since(start) < time.Second {
				return errors.New("not yet")
			}
			return nil
		})

		if took := time.Since(start); err != nil || took > 1100*time.Millisecond {
			t.Errorf("got %v after %s", err, took)
		}
	})
}

// TestPollUntil_BacksOff checks that PollUntil backs off, but still sees a condition that is met just before the
// timeout.
func TestPollUntil_BacksOff(t *testing.T) {
	t.Setenv(LongEnv, "")
	synctest.Test(t, func(t *testing.T) {
		polls := 0
		start := time.Now()
		err := PollUntil(t.Context(), 10*time.Second, func(context.Context) error {
			polls++
			if time.Since(start) < 9900*time.Millisecond {
				return errors.New("not yet")
			}
			return nil
		})
		if err != nil || polls > 50 {
			t.Errorf("got %v after %d polls", err, polls)
		}
	})
}

// TestPollUntil_RetriesAfterHungPoll checks that two polls that time out do not use up the overall timeout.
func TestPollUntil_RetriesAfterHungPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		polls := 0
		start := time.Now()
		err := PollUntil(t.Context(), 30*time.Second, func(context.Context) error {
			polls++
			if polls > 2 {
				return nil
			}
			<-time.After(5 * time.Second)
			return errors.New("no answer")
		})

		if took := time.Since(start); err != nil || took > 12*time.Second {
			t.Errorf("got %v after %s", err, took)
		}
	})
}

func TestHolds(t *testing.T) {
	const (
		window = 3 * time.Second
		never  = time.Hour
	)
	type poll struct {
		takes time.Duration
		err   error
	}

	violated := errors.New("violated")
	for name, tc := range map[string]struct {
		first, later poll
		want         string // part of the error
	}{
		"holds":                           {},
		"violated later":                  {later: poll{err: violated}, want: "violated"},
		"the window interrupts a poll":    {later: poll{takes: never}},
		"the only poll hangs":             {first: poll{takes: never}, want: "no poll completed"},
		"the only poll is slow":           {first: poll{takes: 2 * window}},
		"the only poll is slow and fails": {first: poll{takes: 2 * window, err: violated}, want: "violated"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				next := tc.first
				start := time.Now()
				err := holds(t.Context(), window, func(ctx context.Context) error {
					p := next
					next = tc.later
					select {
					case <-time.After(p.takes):
						return p.err
					case <-ctx.Done():
						return ctx.Err()
					}
				})
				if (err == nil) != (tc.want == "") || (err != nil && !strings.Contains(err.Error(), tc.want)) {
					t.Errorf("%s: got %v, want an error containing %q", name, err, tc.want)
				}
				if err == nil && time.Since(start) < window {
					t.Errorf("%s: returned after %s", name, time.Since(start))
				}
			})
		})
	}
}

// TestPool checks that concurrent tests each get their own fixture, and that later tests reuse a free one.
func TestPool(t *testing.T) {
	var created atomic.Int32
	p := &Pool[int32]{
		Start: func(context.Context) (int32, error) { return created.Add(1), nil },
		Down:  func(context.Context, int32) error { return errors.New("unexpected call") },
	}
	var both sync.WaitGroup
	both.Add(2)

	t.Run("AtOnce", func(t *testing.T) {
		for _, name := range []string{"A", "B"} {
			t.Run(name, func(t *testing.T) {
				p.Acquire(t)
				both.Done()
				both.Wait() // hold the fixture until the other test has one too
			})
		}
	})

	t.Run("Later", func(t *testing.T) {
		t.Run("C", func(t *testing.T) { p.Acquire(t) })
	})
	if created.Load() != 2 || len(p.free) != 2 {
		t.Errorf("%d fixtures were created, %d are free, want 2 and 2", created.Load(), len(p.free))
	}
}

func TestShortOrLong(t *testing.T) {
	t.Setenv(LongEnv, "")
	if n := ShortOrLong(1, 20); n != 1 {
		t.Errorf("short form: %d", n)
	}
	t.Setenv(LongEnv, "1")
	if n := ShortOrLong(1, 20); n != 20 {
		t.Errorf("long form: %d", n)
	}
}
