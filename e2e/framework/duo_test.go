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

func TestUntil_GivesTheLastErrorThatIsNotAboutTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		looks := 0
		err := Until(t.Context(), time.Second, func(ctx context.Context) error {
			if looks++; looks > 3 {
				<-ctx.Done()
				return ctx.Err()
			}
			return errors.New("it rains")
		})
		if err == nil || !strings.Contains(err.Error(), "not within 1s: it rains") {
			t.Errorf("got %v", err)
		}
		began := time.Now()
		err = Until(t.Context(), time.Minute, func(context.Context) error {
			if time.Since(began) < time.Second {
				return errors.New("not yet")
			}
			return nil
		})
		if took := time.Since(began); err != nil || took > 1100*time.Millisecond {
			t.Errorf("got %v after %s", err, took)
		}
	})
}

// TestUntil_LooksLessOftenButInTime: what comes true just before the end is seen.
func TestUntil_LooksLessOftenButInTime(t *testing.T) {
	t.Setenv(LongForm, "")
	synctest.Test(t, func(t *testing.T) {
		looks, began := 0, time.Now()
		err := Until(t.Context(), 10*time.Second, func(context.Context) error {
			if looks++; time.Since(began) < 9900*time.Millisecond {
				return errors.New("not yet")
			}
			return nil
		})
		if err != nil || looks > 50 {
			t.Errorf("got %v after %d looks", err, looks)
		}
	})
}

// TestUntil_AfterALookWithoutAnswer: two lost packets do not use up the whole time.
func TestUntil_AfterALookWithoutAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		looks, began := 0, time.Now()
		err := Until(t.Context(), 30*time.Second, func(context.Context) error {
			if looks++; looks > 2 {
				return nil
			}
			<-time.After(5 * time.Second)
			return errors.New("no answer")
		})
		if took := time.Since(began); err != nil || took > 12*time.Second {
			t.Errorf("got %v after %s", err, took)
		}
	})
}

// TestPool: tests have a world each, and those that come later get one that is free again.
func TestPool(t *testing.T) {
	var made atomic.Int32
	p := &Pool[int32]{
		Start: func(context.Context) (int32, error) { return made.Add(1), nil },
		Down:  func(context.Context, int32) error { return errors.New("nobody asked for that") },
	}
	var both sync.WaitGroup
	both.Add(2)
	t.Run("AtOnce", func(t *testing.T) {
		for _, name := range []string{"A", "B"} {
			t.Run(name, func(t *testing.T) {
				p.Take(t)
				both.Done()
				both.Wait() // each is still there while the other has one
			})
		}
	})
	t.Run("Later", func(t *testing.T) {
		t.Run("C", func(t *testing.T) { p.Take(t) })
	})
	if made.Load() != 2 || len(p.free) != 2 {
		t.Errorf("%d worlds were made, %d are free, want 2 and 2", made.Load(), len(p.free))
	}
}

func TestTimes(t *testing.T) {
	t.Setenv(LongForm, "")
	if n := Times(1, 20); n != 1 {
		t.Errorf("short form: %d", n)
	}
	t.Setenv(LongForm, "1")
	if n := Times(1, 20); n != 20 {
		t.Errorf("long form: %d", n)
	}
}
