//go:build linux && (amd64 || arm64)

// Package wrongclock sets the clock of one Go program wrong, while that of the machine stays right. Linux cannot do that: its time namespaces leave
// the wall clock alone.
//
// Go's runtime asks for the time through a pointer to a function of the kernel, and this package puts its own there. So a program only has to
// be linked once more: with a changed package time, all that imports it would have to be compiled again. It knows nothing of Spillway.
//
//	wrongclock.Set(10 * time.Minute)
package wrongclock

import "time"

// Set puts time.Now ahead of the machine by so many whole seconds. Timers and the durations between two moments stay right.
func Set(ahead time.Duration) { set(int64(ahead / time.Second)) }

// set is in the files for each processor.
func set(seconds int64)
