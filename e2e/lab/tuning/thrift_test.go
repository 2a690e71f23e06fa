//go:build linux

package tuning

import (
	"os/exec"
	"runtime"
	"strings"
	"testing"
)

// TestWithLateTimers: only the program that is started this way has them, and only where somebody has asked.
func TestWithLateTimers(t *testing.T) {
	runtime.LockOSThread() // all are children of one thread
	defer runtime.UnlockOSThread()
	slack := func(how func(func() error) error) string {
		var out strings.Builder
		cmd := exec.CommandContext(t.Context(), "cat", "/proc/self/timerslack_ns")
		cmd.Stdout = &out
		if err := how(cmd.Run); err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out.String())
	}
	plainly := func(start func() error) error { return start() }
	usual := slack(plainly)
	t.Setenv(Variable, "")
	if got := slack(WithLateTimers); got != usual || Env() != nil {
		t.Errorf("nobody has asked: %s ns and %q, want %s ns and nothing", got, Env(), usual)
	}
	t.Setenv(Variable, "1")
	if got := slack(WithLateTimers); got != "2000000" {
		t.Errorf("asked for: %s ns, want 2 ms", got)
	}
	if got := slack(plainly); got != usual {
		t.Errorf("the next program: %s ns, want %s", got, usual)
	}
}
