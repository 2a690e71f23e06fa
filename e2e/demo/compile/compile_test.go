//go:build linux

package compile

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestProgress(t *testing.T) {
	for name, row := range map[string]struct {
		stderr string // output of the go command
		total  int
		want   string // prefix of the status line
	}{
		"nothing yet": {"", 0, "looking at what there is to compile, "},
		"sources are downloaded": {"go: downloading a v1\ngo: downloading b v1\n", 0,
			"downloading the sources, 2 modules so far, "},
		"packages are compiled":              {"go: downloading a v1\ninternal/abi\nruntime\nk8s.io/api/core/v1\n", 9, "3 of 9 packages, "},
		"incomplete line":                    {"runtime\nk8s.io/a", 9, "1 of 9 packages, "},
		"errors are not counted as packages": {"runtime\n# k8s.io/api\nx.go:1:2: undefined: y\n", 9, "1 of 9 packages, "},
	} {
		t.Run(name, func(t *testing.T) {
			c := &progress{start: time.Now()}
			for _, part := range strings.SplitAfter(row.stderr, "d") { // split at arbitrary points
				if n, err := c.Write([]byte(part)); n != len(part) || err != nil {
					t.Fatalf("wrote %d of %q: %v", n, part, err)
				}
			}

			c.setTotal(row.total)
			if got := c.status(); !strings.HasPrefix(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// writeModule writes a module with one main package.
func writeModule(t *testing.T, text string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, text := range map[string]string{"go.mod": "module example.org/x\n\ngo 1.26\n", "main.go": text} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestPackages_Run(t *testing.T) {
	var reported []string
	report := func(line string) { reported = append(reported, line) }
	program := "package main\n\nfunc main() { println(\"" + t.TempDir() + "\") }\n" // unique, to miss the build cache
	p := Packages{DisplayName: "It", Dir: writeModule(t, program), Paths: []string{"."}, Output: "x"}
	for range 2 {
		if err := p.Run(t.Context(), report); err != nil {
			t.Fatal(err)
		}
	}

	if len(reported) != 1 || !strings.HasPrefix(reported[0], "It: compiled ") {
		t.Errorf("reported %q, want one summary for the first build and none for the cached build", reported)
	}
	if _, err := os.Stat(filepath.Join(p.Dir, "x")); err != nil {
		t.Error(err)
	}
}

func TestPackages_Run_ExplainsErrors(t *testing.T) {
	p := Packages{DisplayName: "It", Dir: writeModule(t, "package main\n\nfunc main() { undefinedThing() }\n"), Paths: []string{"."}}
	err := p.Run(t.Context(), func(string) {})
	if err == nil || !strings.Contains(err.Error(), "undefinedThing") {
		t.Errorf("got %v", err)
	}
}

// Canceling a program also kills its child processes and removes its temporary files.
func TestProgram_Run_LeavesNothing(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ready := filepath.Join(t.TempDir(), "ready")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()

	p := Command(ctx, "sh", "-c", `trap "" INT; touch "$GOTMPDIR/rest"; sleep 60 & echo $! >"$0.new"; mv "$0.new" "$0"; wait`, ready)
	p.WaitDelay = 10 * time.Millisecond
	p.LowPriority = true
	done := make(chan error, 1)
	go func() { done <- p.Run() }()

	var child string
	for child == "" {
		select {
		case err := <-done:
			t.Fatalf("the program exited early: %v", err)
		case <-time.After(time.Millisecond):
			text, _ := os.ReadFile(ready)
			child = strings.TrimSpace(string(text))
		}
	}

	stop()
	if err := <-done; err == nil {
		t.Error("an interrupted program returned no error")
	}

	for deadline := time.Now().Add(10 * time.Second); isRunning(child); {
		if time.Now().After(deadline) {
			t.Fatalf("its child %s still runs", child)
		}
	}

	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "*")); len(left) > 0 {
		t.Errorf("left %v", left)
	}
}

// isRunning reports whether a process exists and is not a zombie.
func isRunning(pid string) bool {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	return err == nil && !strings.Contains(string(stat), ") Z ")
}
