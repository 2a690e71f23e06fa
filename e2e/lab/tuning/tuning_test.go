//go:build linux

package tuning

import (
	"os/exec"
	"runtime"
	"strings"
	"testing"
)

// TestWithTimerSlack checks that only the process started through WithTimerSlack gets the timer slack, and only if
// tuning is enabled.
func TestWithTimerSlack(t *testing.T) {
	runtime.LockOSThread() // fork all children from the same thread
	defer runtime.UnlockOSThread()

	childSlack := func(wrap func(func() error) error) string {
		var out strings.Builder
		cmd := exec.CommandContext(t.Context(), "cat", "/proc/self/timerslack_ns")
		cmd.Stdout = &out
		if err := wrap(cmd.Run); err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out.String())
	}

	untuned := func(start func() error) error { return start() }
	defaultSlack := childSlack(untuned)
	t.Setenv(EnableEnv, "")
	if got := childSlack(WithTimerSlack); got != defaultSlack || Env() != nil {
		t.Errorf("tuning disabled: %s ns and %q, want %s ns and nothing", got, Env(), defaultSlack)
	}

	t.Setenv(EnableEnv, "1")
	if got := childSlack(WithTimerSlack); got != "2000000" {
		t.Errorf("tuning enabled: %s ns, want 2 ms", got)
	}
	if got := childSlack(untuned); got != defaultSlack {
		t.Errorf("the next program: %s ns, want %s", got, defaultSlack)
	}
}
