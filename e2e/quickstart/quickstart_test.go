//go:build linux

package quickstart

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	moduleRoot = "../.."
	// blockTimeout is the deadline of one block, which may compile the programs on saturated cores.
	blockTimeout = 20 * time.Minute
)

func TestReadme(t *testing.T)     { runPage(t, "README.md", "try") }
func TestQuickstart(t *testing.T) { runPage(t, "docs/start/quickstart.md", "quickstart") }

func TestGuide_Migration(t *testing.T) { runPage(t, "docs/guides/migration.md", "migrate") }

// runPage runs the commands of a page in order, and checks that they print the output shown.
func runPage(t *testing.T, path, labName string) {
	t.Helper()
	page := openPage(t, path, labName)
	page.run(len(page.steps))
}

// pageRun is a page whose commands are being run.
type pageRun struct {
	t     *testing.T
	path  string
	shell *shell
	steps []step // not run yet
}

func openPage(t *testing.T, path, labName string) *pageRun {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	text, err := os.ReadFile(filepath.Join(moduleRoot, path))
	if err != nil {
		t.Fatal(err)
	}

	all, err := parseSteps(string(text))
	if err != nil || len(all) == 0 {
		t.Fatalf("%s has %d blocks of commands for the lab: %v", path, len(all), err)
	}

	reserveLab(t, labName)
	return &pageRun{t: t, path: path, shell: newShell(t), steps: all}
}

// reserveLab checks that the name is free, and removes the lab when the test ends.
func reserveLab(t *testing.T, name string) {
	t.Helper()
	if lab.IsAlive(name) { // it may have been started by hand
		t.Fatalf("lab %[1]s is already running, and this test starts one with that name: stop it with `bin/lab down %[1]s`", name)
	}

	t.Cleanup(func() {
		if err := lab.DownNamed(context.Background(), name, true); err != nil {
			t.Log(err) // the page has already stopped the lab
		}
	})
}

// runUntil runs the steps before the one that has the command.
func (p *pageRun) runUntil(command string) {
	p.t.Helper()
	count := slices.IndexFunc(p.steps, func(s step) bool { return strings.Contains(s.script, command) })
	if count < 0 {
		p.t.Fatalf("%s does not run %q", p.path, command)
	}
	p.run(count)
}

// run runs the next count steps.
func (p *pageRun) run(count int) {
	p.t.Helper()
	for _, s := range p.steps[:count] {
		got, err := p.shell.run(s.script)
		p.t.Logf("line %d:\n%s\n%s", s.line, s.script, got)
		if err != nil {
			p.t.Fatalf("%s, line %d: %v", p.path, s.line, err)
		}
		if line := firstMissingLine(s.want, got); line != "" {
			p.t.Errorf("%s, line %d: the page shows a line that is not printed: %q", p.path, s.line, line)
		}
	}
	p.steps = p.steps[count:]
}

// shell runs blocks as one terminal session would: exported variables persist between them.
type shell struct {
	t     *testing.T
	state string // the file that stores the variables
	path  string
}

func newShell(t *testing.T) *shell {
	t.Helper()
	kubectl, err := lab.Binary(t.Context(), "kubectl", os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	if err := os.Symlink(kubectl, filepath.Join(bin, "kubectl")); err != nil {
		t.Fatal(err)
	}
	return &shell{t: t, state: filepath.Join(t.TempDir(), "variables"), path: bin + ":" + os.Getenv("PATH")}
}

func (s *shell) run(script string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), blockTimeout)
	defer cancel()
	wrapped := fmt.Sprintf("set -eo pipefail\nif [ -f %[1]s ]; then . %[1]s; fi\n%s\nexport -p >%[1]s\n", s.state, script)
	cmd := exec.CommandContext(ctx, "bash", "-c", wrapped)
	cmd.Dir = moduleRoot
	cmd.Env = append(os.Environ(), "PATH="+s.path)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}
