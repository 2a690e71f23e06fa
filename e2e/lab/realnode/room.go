//go:build linux

package realnode

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Kubelets end pods, and refuse new ones, when the disk has less than evictBelow left. That is an amount and not a share: one percent of a
// large disk is room for many labs. A lab that starts with less than roomForLab would soon get there.
const (
	mib        = 1 << 20
	evictBelow = 200 * mib
	roomForLab = 1024 * mib
)

// ErrDiskFull says that a lab would have too little room for its pods.
var ErrDiskFull = errors.New("too little room on the disk")

// checkRoom refuses a lab whose pods would be evicted, with what to do. dir need not exist yet.
func checkRoom(dir string, wanted uint64) error {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	for parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir; parent = filepath.Dir(dir) {
		dir = parent
		err = unix.Statfs(dir, &st)
	}
	if err != nil {
		return fmt.Errorf("look at file system of %s: %w", dir, err)
	}
	if free := st.Bavail * uint64(st.Bsize); free < wanted {
		return fmt.Errorf("%w of %s: %d MiB are free, a lab with real nodes needs %d, and kubelets end pods below %d. Remove files, or set SPILLWAY_LAB_DIR to a folder on another disk",
			ErrDiskFull, dir, free/mib, wanted/mib, uint64(evictBelow/mib))
	}
	return nil
}
