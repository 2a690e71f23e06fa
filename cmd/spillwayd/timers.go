//go:build linux

package main

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timersLate is how much later than asked for the kernel may wake this process, so that it wakes once for several timers. Measurements know their own
// lateness, and failures of gateways take a hundred times as long to tell.
const timersLate = 5 * time.Millisecond

// joinTimers has the kernel do so. A thread can say it for itself and for those that it starts, and Go's runtime has started some before the program can
// say anything: so the program begins anew, once.
func joinTimers() {
	now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(now) >= timersLate || unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timersLate), 0, 0, 0) != nil {
		return
	}
	if program, err := os.Executable(); err == nil {
		_ = unix.Exec(program, os.Args, os.Environ()) // where that is not allowed it goes on as it is, and wakes more often
	}
}
