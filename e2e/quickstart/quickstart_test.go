//go:build linux

package quickstart

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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

func TestGuide_Bursting(t *testing.T)  { runPage(t, "docs/guides/bursting.md", "burst") }
func TestGuide_Migration(t *testing.T) { runPage(t, "docs/guides/migration.md", "migrate") }

// runPage runs the commands of a page in order, and checks that they print the output shown.
func runPage(t *testing.T, page, labName string) {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	text, err := os.ReadFile(filepath.Join(moduleRoot, page))
	if err != nil {
		t.Fatal(err)
	}

	all, err := parseSteps(string(text))
	if err != nil || len(all) == 0 {
		t.Fatalf("%s has %d blocks of commands for the lab: %v", page, len(all), err)
	}
	if lab.IsAlive(labName) { // it may have been started by hand
		t.Fatalf("lab %[1]s is already running, and %[2]s starts one with that name: stop it with `bin/lab down %[1]s`", labName, page)
	}

	shell := newShell(t)
	t.Cleanup(func() {
		if err := lab.DownNamed(context.Background(), labName, true); err != nil {
			t.Log(err) // the page has already stopped the lab
		}
	})

	for _, s := range all {
		got, err := shell.run(s.script)
		t.Logf("line %d:\n%s\n%s", s.line, s.script, got)
		if err != nil {
			t.Fatalf("%s, line %d: %v", page, s.line, err)
		}
		if line := firstMissingLine(s.want, got); line != "" {
			t.Errorf("%s, line %d: the page shows a line that is not printed: %q", page, s.line, line)
		}
	}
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
