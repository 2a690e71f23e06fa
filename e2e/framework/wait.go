//go:build linux

package framework

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// WaitedAttribute is the test attribute that records how long a test waited for a condition. Each wait emits its own.
const WaitedAttribute = "waited"

// minRecordedWait is the shortest wait that is recorded as an attribute.
const minRecordedWait = 100 * time.Millisecond

const (
	minPollInterval = 50 * time.Millisecond
	// pollCostFactor is the delay after a poll, as a multiple of the poll's duration. Without it, a condition that runs
	// a program would keep a core busy.
	pollCostFactor = 3
	// maxPollCostDelay caps that delay: a slow poll has mostly waited for a response, not used CPU.
	maxPollCostDelay = time.Second
	// maxPollInterval caps the backoff of PollUntil, and maxConsistentlyInterval that of Consistently.
	maxPollInterval         = 500 * time.Millisecond
	maxConsistentlyInterval = 200 * time.Millisecond
)

// backoffDivisor returns the divisor that turns the time waited so far into the poll interval, which limits the load on
// API servers. The long form polls more often because measurements are taken from it.
func backoffDivisor() time.Duration { return ShortOrLong[time.Duration](8, 40) }

// PollUntil polls condition until it returns nil. On timeout, it returns the last error from before the context expired.
func PollUntil(ctx context.Context, timeout time.Duration, condition func(context.Context) error) error {
	return until(ctx, timeout, maxPollInterval, condition)
}

// until implements PollUntil. The poll interval grows with the time waited, up to maxInterval, or with the duration of a
// poll.
func until(ctx context.Context, timeout, maxInterval time.Duration, condition func(context.Context) error) error {
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	last := errors.New("timed out before the first poll")
	for {
		start := time.Now()
		err := condition(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			last = err
		}

		waited := time.Since(started)
		delay := max(min(pollCostFactor*time.Since(start), maxPollCostDelay), min(waited/backoffDivisor(), maxInterval))
		timer := time.NewTimer(max(minPollInterval, min(delay, (timeout-waited)/2)))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return fmt.Errorf("not within %s: %w", timeout, last)
		}
	}
}

// Eventually polls condition until it returns nil, and returns how long that took. It fails the test on timeout.
func Eventually(t testing.TB, timeout time.Duration, description string, condition func(context.Context) error) time.Duration {
	t.Helper()
	elapsed, err := recordWait(t, func() error { return PollUntil(context.WithoutCancel(t.Context()), timeout, condition) })
	if err != nil {
		t.Fatalf("%s: %v", description, err)
	}
	if elapsed > timeout/2 {
		t.Logf("close to its timeout: %s, after %s of %s", description, elapsed.Round(time.Millisecond), timeout)
	}
	return elapsed
}

// firstPollTimeout bounds the first poll of Consistently, which may outlast a short window.
const firstPollTimeout = time.Minute

// Consistently polls condition for the given duration, and fails the test if it returns an error. A poll that the end
// of the window interrupts is ignored, but the first one must complete.
func Consistently(t testing.TB, duration time.Duration, description string, condition func(context.Context) error) {
	t.Helper()
	_, err := recordWait(t, func() error { return holds(context.WithoutCancel(t.Context()), duration, condition) })
	if err != nil {
		t.Fatalf("%s: %v", description, err)
	}
}

// holds implements Consistently.
func holds(ctx context.Context, duration time.Duration, condition func(context.Context) error) (violation error) {
	firstCtx, cancel := context.WithTimeout(ctx, firstPollTimeout)
	defer cancel()

	first := true
	_ = until(ctx, duration, ShortOrLong(maxConsistentlyInterval, minPollInterval), func(ctx context.Context) error {
		if first {
			first = false
			violation = condition(firstCtx)
			if firstCtx.Err() != nil {
				violation = errors.Join(fmt.Errorf("no poll completed within %s", firstPollTimeout), violation)
			}
		} else {
			err := condition(ctx)
			if ctx.Err() == nil {
				violation = err
			}
		}

		if violation != nil {
			return nil
		}
		return errors.New("not over")
	})
	return violation
}

// Sleep waits for d. Use it to vary the moment at which the next step happens.
func Sleep(t testing.TB, d time.Duration) {
	t.Helper()
	Consistently(t, d, "time passes", func(context.Context) error { return nil })
}

// recordWait times do and records the duration as a test attribute, for the report of slow tests.
func recordWait(t testing.TB, do func() error) (time.Duration, error) {
	t.Helper()
	start := time.Now()
	err := do()
	elapsed := time.Since(start)
	if elapsed >= minRecordedWait {
		t.Attr(WaitedAttribute, elapsed.Round(time.Millisecond).String())
	}
	return elapsed, err
}
