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
	root = "../.." // of the module
	// blockTimeout is the deadline of one block, which may compile the programs on saturated cores.
	blockTimeout = 20 * time.Minute
)

// TestReadme and TestQuickstart do what the pages say.
func TestReadme(t *testing.T)     { follow(t, "README.md", "try") }
func TestQuickstart(t *testing.T) { follow(t, "docs/quickstart.md", "quickstart") }

// follow runs the commands of a page one after the other, and looks whether they print what stands beside them.
func follow(t *testing.T, page, labName string) {
	t.Helper()
	framework.NeedsRealNodes(t)
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		t.Fatal(err)
	}
	all, err := steps(string(text))
	if err != nil || len(all) == 0 {
		t.Fatalf("%s has %d blocks of commands for the lab: %v", page, len(all), err)
	}
	if lab.Alive(labName) { // somebody may have started it by hand
		t.Fatalf("lab %[1]s runs already, and %[2]s starts one of that name: end it with `bin/lab down %[1]s`", labName, page)
	}
	shell := newShell(t)
	t.Cleanup(func() {
		if err := lab.DownNamed(context.Background(), labName, true); err != nil {
			t.Log(err) // the page has taken it down
		}
	})
	for _, s := range all {
		got, err := shell.run(s.script)
		t.Logf("line %d:\n%s\n%s", s.line, s.script, got)
		if err != nil {
			t.Fatalf("%s, line %d: %v", page, s.line, err)
		}
		if line := missing(s.want, got); line != "" {
			t.Errorf("%s, line %d: the page shows a line that is not printed: %q", page, s.line, line)
		}
	}
}

// shell runs one block after the other as one terminal would: exported variables stay.
type shell struct {
	t     *testing.T
	state string // file with the variables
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
	whole := fmt.Sprintf("set -eo pipefail\nif [ -f %[1]s ]; then . %[1]s; fi\n%s\nexport -p >%[1]s\n", s.state, script)
	cmd := exec.CommandContext(ctx, "bash", "-c", whole)
	cmd.Dir, cmd.Env, cmd.WaitDelay = root, append(os.Environ(), "PATH="+s.path), time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}
