package tunnel

import (
	"time"

	"golang.org/x/sys/unix"
)

// OwnTime is how long this process has kept cores busy.
func OwnTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0 // it knows the process
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// work is how long f keeps a core busy at most. Waiting for a core does not count, so a busy node is repaired as soon as a quiet one.
func work(f func()) time.Duration {
	began, before := time.Now(), OwnTime()
	f()
	return min(time.Since(began), OwnTime()-before)
}

// recurs says whether the next round will cost the same: a change that was made is done, and one that failed is tried again. Pure.
func (s roundStatus) recurs() bool { return !s.changed || s.err != nil }

// rest is how long to wait for the next look at the kernel, when nothing says that something was lost. A look takes a while, and all of them together no
// more than half a percent of a core. In a cluster with hundreds of nodes it is a tenth of a percent: there, nearly all that is looked at are the ways
// to other nodes, and of lost routes the kernel tells. Pure.
func rest(interval, took time.Duration, neighbors int) time.Duration {
	const many, longest = 200, time.Minute
	share := 200 * took
	if neighbors >= many {
		share = 1000 * took
	}
	return max(interval, min(share, longest))
}
