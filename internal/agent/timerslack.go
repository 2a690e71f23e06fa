//go:build linux

package agent

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how long the kernel may delay a timer in order to coalesce wakeups. Probes account for their own delay,
// and detecting a failed gateway takes a hundred times as long.
const timerSlack = 5 * time.Millisecond

// SetTimerSlack raises the timer slack of the process, and re-executes it once to do so. Call it first. The setting
// applies only to the calling thread and the threads that it creates, and the Go runtime creates some before main.
func SetTimerSlack() {
	current, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(current) >= timerSlack || unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) != nil {
		return
	}
	if program, err := os.Executable(); err == nil {
		_ = unix.Exec(program, os.Args, os.Environ()) // on failure, the process just wakes more often
	}
}
