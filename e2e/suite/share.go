package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// cgroups is where Linux has them.
const cgroups = "/sys/fs/cgroup"

// precedence is how many processes of the machine all those of a package with precedence count as when cores are busy; its real nodes count as many again.
// With much more, others would stand still while its clusters start, and so would the kernel's own threads, for which packets wait.
const precedence = 12

// share is a cgroup with the processes of such a package. Empty: there is none. Other packages have none: with a fixed part of the cores, they
// would be too slow whenever they have much to do.
type share string

// newShare makes the group below the mount of cgroups, which takes root.
func newShare(mount string) share {
	for _, hierarchy := range []string{filepath.Join(mount, "cpu"), mount} { // v1, v2
		dir, err := os.MkdirTemp(hierarchy, "spillway-suite-")
		if err != nil {
			continue
		}
		if weighed, err := realnode.Weigh(dir, precedence); weighed && err == nil {
			return share(dir)
		}
		_ = os.Remove(dir) // it was made a moment ago
	}
	return ""
}

// environment gives the same to real nodes, which have cgroups of their own.
func (s share) environment() []string {
	if s == "" {
		return nil
	}
	return []string{realnode.WeightVariable + "=" + strconv.Itoa(precedence)}
}

// give is for a process that has just begun, and all that it will start.
func (s share) give(pid int) error {
	if s == "" {
		return nil
	}
	if err := os.WriteFile(filepath.Join(string(s), "cgroup.procs"), []byte(strconv.Itoa(pid)), 0); err != nil {
		return fmt.Errorf("give the tests their share of the cores: %w", err)
	}
	return nil
}

// remove is for when all of them have ended.
func (s share) remove() error {
	if err := os.Remove(string(s)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
