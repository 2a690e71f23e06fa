package main

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestBatch: all programs that are started afterwards are batch jobs, but for those that measure time.
func TestBatch(t *testing.T) {
	policy := func(how func(func() error) error) string {
		var out strings.Builder
		cmd := exec.CommandContext(t.Context(), "cut", "-d", " ", "-f", "41", "/proc/self/stat")
		cmd.Stdout = &out
		if err := how(cmd.Run); err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out.String())
	}
	plainly := func(start func() error) error { return start() }
	asBatch()
	for range 10 { // by whichever thread
		if got := policy(notAsBatch); got != strconv.Itoa(unix.SCHED_NORMAL) {
			t.Errorf("a program that measures time has the policy %s", got)
		}
		if got := policy(plainly); got != strconv.Itoa(unix.SCHED_BATCH) {
			t.Errorf("the next program has the policy %s", got)
		}
	}
}
