//go:build linux

// Package tuning reduces the CPU overhead of Kubernetes components so that many can share few cores. By default the Go
// runtime takes up to half of their CPU time: it wakes a second thread for every message, polls its threads every 20
// µs, and collects garbage. The components' behavior does not change.
//
// It is for tests that run in parallel. Benchmarks, the demo and Spillway's own binaries run untuned, as they do for
// users.
//
//	cmd.Env = append(cmd.Env, tuning.Env()...)
//	err := tuning.WithTimerSlack(cmd.Start)
package tuning

import (
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// EnableEnv is the environment variable that enables tuning when it is not empty.
const EnableEnv = "SPILLWAY_LAB_THRIFT"

// timerSlack is how long the kernel may delay a timer, so that one wake-up serves several timers.
const timerSlack = 2 * time.Millisecond

func isEnabled() bool { return os.Getenv(EnableEnv) != "" }

// Env returns the environment variables to add for a tuned process, or nil if tuning is disabled.
func Env() []string {
	if !isEnabled() {
		return nil
	}
	return []string{"GOMAXPROCS=1", "GOGC=300", "GODEBUG=gcshrinkstackoff=1"}
}

// WithTimerSlack calls start. If tuning is enabled, the started process and its children get an increased timer slack.
func WithTimerSlack(start func() error) error {
	if !isEnabled() {
		return start()
	}
	runtime.LockOSThread() // the child inherits the timer slack of the thread that forks
	defer runtime.UnlockOSThread()
	if previous, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err == nil {
		setTimerSlack(timerSlack)
		defer setTimerSlack(time.Duration(previous))
	}
	return start()
}

// RaisePriority triples the CPU share of a session leader if tuning is enabled. It is for API servers, which do a third
// of all work and which all other components wait for. With an equal share, an API server that gets 100 requests at
// once does not respond for seconds and is considered unreachable.
func RaisePriority(pid int) {
	if isEnabled() {
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", pid), []byte("-5"), 0) // needs root; best effort
	}
}

// setTimerSlack ignores errors: without the slack, processes only wake up more often.
func setTimerSlack(d time.Duration) { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0) }
