//go:build linux && (amd64 || arm64)

package wrongclock

import (
	"syscall"
	"testing"
	"time"
)

// TestSet fails if a new Go version changes how the runtime reads the time.
func TestSet(t *testing.T) {
	defer Set(0)
	for _, ahead := range []time.Duration{10 * time.Minute, -10 * time.Minute, 0} {
		start := time.Now()
		Set(ahead)
		var machine syscall.Timeval
		if err := syscall.Gettimeofday(&machine); err != nil {
			t.Fatal(err)
		}
		if got := time.Since(time.Unix(machine.Unix())); (got - ahead).Abs() > time.Minute {
			t.Errorf("the clock is ahead by %s, want %s", got, ahead)
		}
		if elapsed := time.Since(start); elapsed < 0 || elapsed > time.Minute {
			t.Errorf("setting it ahead by %s seems to have taken %s", ahead, elapsed)
		}
	}
}
