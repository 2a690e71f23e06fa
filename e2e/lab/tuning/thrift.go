//go:build linux

// Package tuning starts the programs of Kubernetes so that many of them share few cores. Left to itself, Go's runtime takes up to half of their time:
// it wakes a second thread for every message, looks after them every 20 µs, and collects garbage. What the programs do stays the same.
//
// It is for tests that run side by side. Benchmarks, the demo, and Spillway's own programs run as they do for users.
//
//	cmd.Env = append(cmd.Env, tuning.Env()...)
//	err := tuning.WithLateTimers(cmd.Start)
package tuning

import (
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// Variable of the environment asks for it, unless it is empty.
const Variable = "SPILLWAY_LAB_THRIFT"

// late is by how much the kernel may delay a timer, so that one wake-up serves several.
const late = 2 * time.Millisecond

func asked() bool { return os.Getenv(Variable) != "" }

// Env is what to add to the environment of such a program.
func Env() []string {
	if !asked() {
		return nil
	}
	return []string{"GOMAXPROCS=1", "GOGC=300", "GODEBUG=gcshrinkstackoff=1"}
}

// WithLateTimers calls start. The process that it starts has late timers, and hands them on to its own children.
func WithLateTimers(start func() error) error {
	if !asked() {
		return start()
	}
	runtime.LockOSThread() // the setting is one of the thread that forks
	defer runtime.UnlockOSThread()
	if before, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err == nil {
		setSlack(late)
		defer setSlack(time.Duration(before))
	}
	return start()
}

// Favour gives a program that leads a session of its own the part of busy cores that three others get. It is for API servers, which have a third of
// all work and for which everybody waits: with an equal part, one that gets 100 requests at once does not answer for seconds, and counts as lost.
func Favour(pid int) {
	if asked() {
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", pid), []byte("-5"), 0) // needs root; best effort
	}
}

// setSlack: where that is not allowed, programs only wake more often.
func setSlack(d time.Duration) { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0) }
