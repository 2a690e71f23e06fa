//go:build linux && (amd64 || arm64)

// Package wrongclock skews the wall clock of one Go process without changing the machine's clock. Linux time namespaces
// cannot do that, because they do not cover the wall clock.
//
// The Go runtime reads the time through a pointer to a vDSO function, and this package replaces that pointer. A program
// therefore only needs relinking, whereas patching package time would recompile every package that imports it.
//
//	wrongclock.Set(10 * time.Minute)
package wrongclock

import "time"

// Set offsets time.Now from the machine's clock by ahead, truncated to whole seconds. Timers and monotonic durations
// are not affected.
func Set(ahead time.Duration) { set(int64(ahead / time.Second)) }

// set is implemented in assembly for each architecture.
func set(seconds int64)
