package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// ClockAhead is the variable of the environment that says, in seconds, how far the clock of a spillwayd of BuildWithClock is ahead.
const ClockAhead = "SPILLWAY_LAB_CLOCK_AHEAD"

// aheadSource is what package time has besides in such a program.
const aheadSource = `package time

import "syscall"

var ahead = func() int64 {
	text, _ := syscall.Getenv("` + ClockAhead + `")
	seconds, _ := atoi(text)
	return int64(seconds)
}()
`

// BuildWithClock builds spillwayd of the checkout with a clock that can be wrong while that of the machine is right. All of Go's
// packages are compiled for that, which takes minutes the first time.
func BuildWithClock(ctx context.Context) (program string, err error) {
	folder, err := programFolder("clock")
	if err != nil {
		return "", err
	}
	root, err := checkout()
	if err != nil {
		return "", err
	}
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("ask for GOROOT: %w", err)
	}
	source := filepath.Join(strings.TrimSpace(string(out)), "src", "time")
	text, err := os.ReadFile(filepath.Join(source, "time.go"))
	if err != nil {
		return "", err
	}
	const now = "	sec, nsec, mono := runtimeNow()\n"
	if bytes.Count(text, []byte(now)) != 1 {
		return "", fmt.Errorf("time.Now of %s is another one than this knows how to change", source)
	}
	replaced := map[string]string{}
	for name, text := range map[string]string{"time.go": strings.Replace(string(text), now, now+"	sec += ahead\n", 1), "ahead.go": aheadSource} {
		file := filepath.Join(folder, name+".txt") // so that nobody takes it for a part of Spillway
		replaced[filepath.Join(source, name)] = file
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			return "", err
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	if err != nil {
		return "", err
	}
	list := filepath.Join(folder, "overlay.json")
	if err := os.WriteFile(list, overlay, 0o644); err != nil {
		return "", err
	}
	program = filepath.Join(folder, Spillwayd)
	cmd := exec.CommandContext(ctx, "go", "build", gobuild.QuickLink, "-overlay", list, "-o", program, "./cmd/"+Spillwayd)
	cmd.Dir, cmd.Env = root, gobuild.Env(false)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build spillwayd with another clock: %w\n%s", err, out)
	}
	return program, nil
}
