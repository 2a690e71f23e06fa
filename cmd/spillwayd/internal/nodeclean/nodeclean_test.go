package nodeclean

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestClean_State(t *testing.T) {
	for name, row := range map[string]struct {
		files     []string // created before the call
		remaining string   // the remaining paths
	}{
		"no files":             {nil, ""},
		"an empty directory":   {[]string{"spillway/"}, ""},
		"the state file":       {[]string{"spillway/node.json"}, ""},
		"a partial state file": {[]string{"spillway/node.json.new"}, ""},
		"an unrelated file":    {[]string{"spillway/node.json", "spillway/mine"}, "spillway spillway/mine"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, file := range row.files {
				if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(file)), 0o700); err != nil {
					t.Fatal(err)
				}
				if !strings.HasSuffix(file, "/") {
					if err := os.WriteFile(filepath.Join(dir, file), nil, 0o600); err != nil {
						t.Fatal(err)
					}
				}
			}

			cleaned := 0
			c := Cleaner{StateFile: filepath.Join(dir, "spillway", "node.json"),
				CleanKernel: func(context.Context) error {
					cleaned++
					return nil
				}}

			for range 2 {
				if err := c.Clean(t.Context()); err != nil {
					t.Fatal(err)
				}
			}

			if got := strings.Join(listFiles(t, dir), " "); got != row.remaining || cleaned != 2 {
				t.Errorf("remaining %q, want %q; kernel cleaned %d times, want 2", got, row.remaining, cleaned)
			}
		})
	}
}

// TestClean_KernelError checks that the state file is removed despite a kernel error, and that the error is returned.
func TestClean_KernelError(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "spillway", "node.json")
	if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600)); err != nil {
		t.Fatal(err)
	}

	errKernel := errors.New("not permitted")
	c := Cleaner{StateFile: file, CleanKernel: func(context.Context) error { return errKernel }}
	if err := c.Clean(t.Context()); !errors.Is(err, errKernel) {
		t.Errorf("got %v, want %v", err, errKernel)
	}
	if remaining := listFiles(t, dir); remaining != nil {
		t.Errorf("remaining %q", remaining)
	}
}

func listFiles(t *testing.T, dir string) []string {
	t.Helper()
	var out []string
	err := filepath.Walk(dir, func(path string, _ os.FileInfo, err error) error {
		if name, relErr := filepath.Rel(dir, path); relErr == nil && name != "." {
			out = append(out, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	return out
}
