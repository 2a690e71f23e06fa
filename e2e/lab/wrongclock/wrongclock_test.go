//go:build linux && (amd64 || arm64)

package wrongclock

import (
	"syscall"
	"testing"
	"time"
)

// TestSet fails when a version of Go asks for the time in another way.
func TestSet(t *testing.T) {
	defer Set(0)
	for _, ahead := range []time.Duration{10 * time.Minute, -10 * time.Minute, 0} {
		began := time.Now()
		Set(ahead)
		var machine syscall.Timeval
		if err := syscall.Gettimeofday(&machine); err != nil {
			t.Fatal(err)
		}
		if got := time.Since(time.Unix(machine.Unix())); (got - ahead).Abs() > time.Minute {
			t.Errorf("the clock is ahead by %s, want %s", got, ahead)
		}
		if took := time.Since(began); took < 0 || took > time.Minute {
			t.Errorf("setting it ahead by %s seems to have taken %s", ahead, took)
		}
	}
}
