//go:build linux

package framework

import "os"

// LongForm is the environment variable that makes tests repeat things as often as promised: `make test-long`.
const LongForm = "SPILLWAY_LONG"

// Long says whether tests run in their long form.
func Long() bool { return os.Getenv(LongForm) != "" }

// Times is how often something is repeated, or how long it lasts: in `make test`, and in the long form.
func Times[N any](short, long N) N {
	if Long() {
		return long
	}
	return short
}

// RequestRate is how many requests a second are made where none may fail. Each has a connection of its own, so 200 take up to half a core; two short
// forms run side by side.
func RequestRate() int { return Times(120, 200) }
