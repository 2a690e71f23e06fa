//go:build linux

package realnode

import (
	"errors"
	"path/filepath"
	"testing"
)

func TestCheckDiskSpace(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "not", "made yet")
	if err := checkDiskSpace(dir, 1); err != nil {
		t.Errorf("a directory that does not exist yet: %v", err)
	}
	if err := checkDiskSpace(dir, 1<<62); !errors.Is(err, ErrDiskFull) {
		t.Errorf("a lab larger than the disk: %v, want %v", err, ErrDiskFull)
	}
}
