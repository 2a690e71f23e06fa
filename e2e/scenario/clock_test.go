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

// TestClockSkew verifies that containers get their full grace period when spillwayd's clock is ten minutes ahead or
// behind.
func TestClockSkew(t *testing.T) {
	s := newScenario(t)
	binary, err := lab.BuildWithClockOffset(s.ctx)
	s.must(err)
	for _, ahead := range []time.Duration{10 * time.Minute, -10 * time.Minute} {
		t.Run(fmt.Sprintf("Ahead%s", ahead), func(t *testing.T) {
			s := s.withT(t)
			s.must(s.consumer.spillwayd.Stop(s.ctx))
			t.Cleanup(func() { s.ensureSpillwaydRunning(s.consumer) })

			kubeconfig, err := s.consumer.InstallSpillway(s.ctx)
			s.must(err)
			skewed, err := s.lab.Start(s.ctx, lab.Process{
				Name: fmt.Sprintf("clock%d", int(ahead.Seconds())), Path: binary,
				Env: []string{fmt.Sprintf("%s=%d", lab.ClockOffsetEnv, int(ahead.Seconds()))},
				Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", east, "--log-level", "debug",
					"--webhook-address", "127.0.0.1:0"},
			})
			s.must(err)
			t.Cleanup(func() { s.must(skewed.Stop(context.Background())) })

			s.eventually(shortTimeout, "spillwayd's clock is skewed",
				func(context.Context) error { return checkClockSkew(skewed.Log(), ahead) })
			s.testIgnoresSIGTERM(8)
		})
	}
}

// checkClockSkew returns an error unless the timestamp of a log's first line is ahead by want, give or take a minute.
func checkClockSkew(log string, want time.Duration) error {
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
