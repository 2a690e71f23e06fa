//go:build linux

package framework

import (
	"os"
	"testing"
)

// LongEnv is the environment variable that enables the full repetition counts and durations. `make test-long` runs
// tests that way.
const LongEnv = "SPILLWAY_LONG"

// IsLong reports whether tests run in their long form.
func IsLong() bool { return os.Getenv(LongEnv) != "" }

// SkipUnlessLong skips a test that has no short form. Its //suite:needs line must say long.
func SkipUnlessLong(t testing.TB) {
	t.Helper()
	if !IsLong() {
		t.Skip("runs only in the long form: set " + LongEnv + "=1")
	}
}

// ShortOrLong returns long in the long form and short otherwise. Use it for repetition counts and durations.
func ShortOrLong[N any](short, long N) N {
	if IsLong() {
		return long
	}
	return short
}

// RequestRate returns the requests per second for tests in which no request may fail. Each request opens its own
// connection, so 200 cost up to half a core. The short form uses fewer because two such tests run in parallel.
func RequestRate() int { return ShortOrLong(120, 200) }
