//go:build linux

package framework

import "os"

// LongForm is the environment variable that enables the full repetition counts and durations. `make test-long` runs
// tests that way.
const LongForm = "SPILLWAY_LONG"

// Long reports whether tests run in their long form.
func Long() bool { return os.Getenv(LongForm) != "" }

// Times returns long in the long form and short otherwise. Use it for repetition counts and durations.
func Times[N any](short, long N) N {
	if Long() {
		return long
	}
	return short
}

// RequestRate returns the requests per second for tests in which no request may fail. Each request opens its own
// connection, so 200 cost up to half a core. The short form uses fewer because two such tests run in parallel.
func RequestRate() int { return Times(120, 200) }
