//go:build linux

package realnode

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// parseHierarchies returns the cgroup hierarchies in the contents of /proc/self/mountinfo, each with its Group set to
// group. If a hierarchy is mounted twice, the first mount wins.
func parseHierarchies(mountinfo io.Reader, group string) ([]nodespec.Cgroup, error) {
	var found []nodespec.Cgroup
	seen := map[string]bool{}
	lines := bufio.NewScanner(mountinfo)
	for lines.Scan() {
		before, after, ok := strings.Cut(lines.Text(), " - ")
		fields := strings.Fields(before)
		tail := strings.Fields(after)
		if !ok || len(fields) < 5 || len(tail) < 3 {
			continue
		}

		cg := nodespec.Cgroup{Mount: fields[4], Group: group}
		switch tail[0] {
		case "cgroup":
			cg.Options = hierarchyOptions(tail[2])
		case "cgroup2":
		default:
			continue
		}

		if !seen[cg.Options] {
			seen[cg.Options] = true
			found = append(found, cg)
		}
	}

	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read mounts: %w", err)
	}
	return found, nil
}

// hierarchyOptions filters the superblock options down to the controllers and the hierarchy name.
func hierarchyOptions(super string) string {
	var kept []string
	for _, option := range strings.Split(super, ",") {
		switch {
		case option == "rw", option == "ro", option == "xattr", option == "clone_children", option == "noprefix",
			strings.HasPrefix(option, "release_agent="):
		default:
			kept = append(kept, option)
		}
	}
	return strings.Join(kept, ",")
}

func cgroupHierarchies(group string) ([]nodespec.Cgroup, error) {
	f, err := os.Open("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("read mounts: %w", err)
	}
	defer f.Close()
	return parseHierarchies(f, group)
}

// createCgroups creates a node's cgroup in each hierarchy.
func createCgroups(groups []nodespec.Cgroup) error {
	for _, cg := range groups {
		for _, dir := range []string{filepath.Dir(cg.Path()), cg.Path()} {
			if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
				return fmt.Errorf("create cgroup: %w", err)
			}
			if err := initCgroup(cg, dir); err != nil {
				return err
			}
		}

		if err := setCPUWeight(filepath.Dir(cg.Path())); err != nil {
			return err
		}
	}

	return nil
}

// nodesCPUWeight is the CPU weight of all real nodes of a lab together, in processes. By default a cgroup weighs as
// much as one process, so a few API servers beside it would starve every kubelet and pod.
const nodesCPUWeight = 4

// setCPUWeight does nothing in a hierarchy without the cpu controller.
func setCPUWeight(dir string) error {
	for name, perProcess := range map[string]int{"cpu.shares": 1024, "cpu.weight": 100} { // v1, v2
		file := filepath.Join(dir, name)
		if _, err := os.Stat(file); err != nil {
			continue
		}
		if err := os.WriteFile(file, []byte(strconv.Itoa(nodesCPUWeight*perProcess)), 0); err != nil && !errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("set CPU weight of cgroup: %w", err)
		}
	}
	return nil
}

// initCgroup does the setup that each type of hierarchy requires before a cgroup can be used.
func initCgroup(cg nodespec.Cgroup, dir string) error {
	if strings.Contains(cg.Options, "cpuset") {
		for _, name := range []string{"cpuset.cpus", "cpuset.mems"} {
			value, err := os.ReadFile(filepath.Join(filepath.Dir(dir), name))
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, name), value, 0)
			}
			if err != nil {
				return fmt.Errorf("fill cgroup: %w", err)
			}
		}
	}

	if cg.Options != "" || dir == cg.Path() {
		return nil
	}

	// cgroup v2: delegate all available controllers to the nodes.
	controllers, err := os.ReadFile(filepath.Join(dir, "cgroup.controllers"))
	if err != nil {
		return fmt.Errorf("list cgroup controllers: %w", err)
	}

	for _, c := range strings.Fields(string(controllers)) {
		if err := os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+c), 0); err != nil {
			return fmt.Errorf("enable cgroup controller %s: %w", c, err)
		}
	}
	return nil
}

// removeCgroups removes the cgroups and their descendants, leaves first. It retries busy cgroups until ctx is done.
func removeCgroups(ctx context.Context, groups []nodespec.Cgroup) error {
	for _, cg := range groups {
		for {
			err := removeTree(cg.Path())
			if err == nil {
				break
			}
			if !errors.Is(err, syscall.EBUSY) {
				return fmt.Errorf("remove cgroup: %w", err)
			}
			if sleep(ctx, 20*time.Millisecond) != nil {
				return fmt.Errorf("remove cgroup: %w: a process is still in it", err)
			}
		}
	}

	return nil
}

func removeTree(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if err := removeTree(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}

	if err := syscall.Rmdir(dir); err != nil && !errors.Is(err, syscall.ENOENT) {
		return &fs.PathError{Op: "rmdir", Path: dir, Err: err}
	}
	return nil
}

// sleep waits for d. It returns ctx.Err() if ctx is done first.
func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}
