//go:build linux

package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// TestWrongClock: containers have their whole grace period, and no more, although the clock of spillwayd is ten minutes ahead or behind.
func TestWrongClock(t *testing.T) {
	s := begin(t)
	program, err := lab.BuildWithClock(s.ctx)
	s.check(err)
	for _, ahead := range []time.Duration{10 * time.Minute, -10 * time.Minute} {
		t.Run(fmt.Sprintf("Ahead%s", ahead), func(t *testing.T) {
			s := s.at(t)
			s.check(s.consumer.spillwayd.Stop(s.ctx))
			t.Cleanup(func() { s.keepSpillwaydRunning(s.consumer) })
			kubeconfig, err := s.consumer.InstallSpillway(s.ctx)
			s.check(err)
			wrong, err := s.lab.Start(s.ctx, lab.Process{
				Name: fmt.Sprintf("clock%d", int(ahead.Seconds())), Path: program, Env: []string{fmt.Sprintf("%s=%d", lab.ClockAhead, int(ahead.Seconds()))},
				Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", east, "--log-level", "debug", "--webhook-address", "127.0.0.1:0"},
			})
			s.check(err)
			t.Cleanup(func() { s.check(wrong.Stop(context.Background())) })
			s.eventually(soon, "its clock is wrong", func(context.Context) error { return isAhead(wrong.Log(), ahead) })
			s.ignoresTerm(8)
		})
	}
}

// isAhead says how the clock by which the first line of a log was written is not ahead by so much.
func isAhead(log string, want time.Duration) error {
	file, err := os.Open(log)
	if err != nil {
		return err
	}
	defer file.Close()
	var line struct{ Time time.Time }
	if err := json.NewDecoder(file).Decode(&line); err != nil {
		return err
	}
	if off := (time.Until(line.Time) - want).Abs(); off > time.Minute {
		return fmt.Errorf("it is off by %s", time.Until(line.Time).Round(time.Second))
	}
	return nil
}
