package hugepages

import (
	"os"
	"path/filepath"
	"testing"
)

// TestMoreHugePages: the machine gets back what it had, and a choice of its owner stays.
func TestMoreHugePages(t *testing.T) {
	for name, row := range map[string]struct{ before, during, after string }{
		"where programs ask for them": {"always [madvise] never\n", "always", "madvise"},
		"where all have them":         {"[always] madvise never\n", "[always] madvise never\n", "[always] madvise never\n"},
		"where none may":              {"always madvise [never]\n", "always madvise [never]\n", "always madvise [never]\n"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "enabled")
			if err := os.WriteFile(file, []byte(row.before), 0o600); err != nil {
				t.Fatal(err)
			}
			says := func(when, want string) {
				t.Helper()
				if got, err := os.ReadFile(file); err != nil || string(got) != want {
					t.Errorf("%s: %q, want %q (%v)", when, got, want, err)
				}
			}
			restore, _ := forAll(file)
			says("meanwhile", row.during)
			restore()
			says("afterwards", row.after)
		})
	}
}
