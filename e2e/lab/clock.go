//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// ClockOffsetEnv is the environment variable that sets the clock offset, in seconds, of a spillwayd built by
// BuildWithClockOffset.
const ClockOffsetEnv = "SPILLWAY_LAB_CLOCK_AHEAD"

// clockSkewSource is the extra source file of that build.
const clockSkewSource = `package main

import (
	"os"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/wrongclock"
)

func init() {
	ahead, _ := time.ParseDuration(os.Getenv("` + ClockOffsetEnv + `") + "s")
	wrongclock.Set(ahead)
}
`

// BuildWithClockOffset builds the checkout's spillwayd with a clock that can be skewed from the machine's clock.
func BuildWithClockOffset(ctx context.Context) (program string, err error) {
	folder, err := programFolder("clock")
	if err != nil {
		return "", err
	}

	root, err := gobuild.CheckoutRoot()
	if err != nil {
		return "", err
	}

	source := filepath.Join(folder, "ahead.go.txt") // the suffix keeps Go tools from treating the file as source
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(root, "cmd", Spillwayd, "ahead.go"): source}})
	if err != nil {
		return "", err
	}

	list := filepath.Join(folder, "overlay.json")
	if err := errors.Join(os.WriteFile(source, []byte(clockSkewSource), 0o644), os.WriteFile(list, overlay, 0o644)); err != nil {
		return "", err
	}

	program = filepath.Join(folder, Spillwayd)
	cmd := exec.CommandContext(ctx, "go", "build", gobuild.StripFlag, "-overlay", list, "-o", program, "./cmd/"+Spillwayd)
	cmd.Dir = root
	cmd.Env = gobuild.Env(false)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build spillwayd with a clock offset: %w\n%s", err, out)
	}
	return program, nil
}
