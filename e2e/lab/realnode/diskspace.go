//go:build linux

package realnode

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Kubelets evict and reject pods when free disk space is below evictionThreshold. It is absolute because one percent of
// a large disk is enough for many labs. A lab that starts with less than minFreeDisk would soon reach it.
const (
	mib               = 1 << 20
	evictionThreshold = 200 * mib
	minFreeDisk       = 1024 * mib
)

// ErrDiskFull means that there is not enough free disk space for a lab's pods.
var ErrDiskFull = errors.New("not enough disk space")

// checkDiskSpace returns ErrDiskFull if the file system of dir has fewer than required bytes free. dir need not exist
// yet.
func checkDiskSpace(dir string, required uint64) error {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	for parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir; parent = filepath.Dir(dir) {
		dir = parent
		err = unix.Statfs(dir, &st)
	}
	if err != nil {
		return fmt.Errorf("stat file system of %s: %w", dir, err)
	}
	if free := st.Bavail * uint64(st.Bsize); free < required {
		return fmt.Errorf("%w of %s: %d MiB are free, a lab with real nodes needs %d, and kubelets evict pods below %d. Remove files, or set SPILLWAY_LAB_DIR to a directory on another disk",
			ErrDiskFull, dir, free/mib, required/mib, uint64(evictionThreshold/mib))
	}

	return nil
}
