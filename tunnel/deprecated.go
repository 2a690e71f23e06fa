//go:build linux

package tunnel

import (
	"time"

	"golang.org/x/sys/unix"
)

// OwnTime returns the user and system CPU time of this process.
//
// Deprecated: call unix.Getrusage.
func OwnTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
