//go:build linux

package framework

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// WaitedAttribute is the test attribute that says how long a test has waited for a condition; there is one per wait.
const WaitedAttribute = "waited"

// worthTelling is how long a wait has to be to get an attribute.
const worthTelling = 100 * time.Millisecond

const (
	lookEvery = 50 * time.Millisecond
	// restAfter is how long Until rests after a look, in looks: one that starts a program would else keep a core busy, which others need.
	restAfter = 3
	// restAfterMost ends that rest: a look that took long has mostly waited for an answer, and not computed.
	restAfterMost = time.Second
	// restMost is the longest rest of who waits for something, restBriefly that of who watches that something stays.
	restMost, restBriefly = 500 * time.Millisecond, 200 * time.Millisecond
)

// restPart is the part of the time that it has waited for which Until rests: a look costs API servers something, too. Figures come from the long form.
func restPart() time.Duration { return Times[time.Duration](8, 40) }

// Until waits until holds returns nil, and gives its last error when that is too late: the last that is not only about the end of
// the time.
func Until(ctx context.Context, within time.Duration, holds func(context.Context) error) error {
	return until(ctx, within, restMost, holds)
}

// until rests as long as most between two looks, or in proportion to what a look takes.
func until(ctx context.Context, within, most time.Duration, holds func(context.Context) error) error {
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	last := errors.New("there was no time to look")
	for {
		began := time.Now()
		err := holds(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			last = err
		}
		waited := time.Since(started)
		wanted := max(min(restAfter*time.Since(began), restAfterMost), min(waited/restPart(), most))
		rest := time.NewTimer(max(lookEvery, min(wanted, (within-waited)/2)))
		select {
		case <-rest.C:
		case <-ctx.Done():
			rest.Stop()
			return fmt.Errorf("not within %s: %w", within, last)
		}
	}
}

// Eventually waits until holds returns nil, says how long that took, and fails the test when it is too late.
func Eventually(t testing.TB, within time.Duration, what string, holds func(context.Context) error) time.Duration {
	t.Helper()
	took, err := waiting(t, func() error { return Until(context.WithoutCancel(t.Context()), within, holds) })
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	if took > within/2 {
		t.Logf("near its limit: %s, after %s of %s", what, took.Round(time.Millisecond), within)
	}
	return took
}

// Always fails the test when holds returns an error before the time is over.
func Always(t testing.TB, during time.Duration, what string, holds func(context.Context) error) {
	t.Helper()
	var broken error
	_, _ = waiting(t, func() error {
		return until(context.WithoutCancel(t.Context()), during, Times(restBriefly, lookEvery), func(ctx context.Context) error {
			if broken = holds(ctx); broken != nil && ctx.Err() == nil {
				return nil
			}
			broken = nil
			return errors.New("not over")
		})
	})
	if broken != nil {
		t.Fatalf("%s: %v", what, broken)
	}
}

// Pass lets time pass, where the moment of what follows is to be anywhere.
func Pass(t testing.TB, d time.Duration) {
	t.Helper()
	Always(t, d, "time passes", func(context.Context) error { return nil })
}

// waiting measures a wait, and notes it for whoever looks for slow tests.
func waiting(t testing.TB, do func() error) (time.Duration, error) {
	t.Helper()
	began := time.Now()
	err := do()
	took := time.Since(began)
	if took >= worthTelling {
		t.Attr(WaitedAttribute, took.Round(time.Millisecond).String())
	}
	return took, err
}
