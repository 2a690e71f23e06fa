//go:build linux

package realnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// cleanTimeout bounds how long Clean waits for processes to exit.
const cleanTimeout = 20 * time.Second

// Clean removes everything that Reserve and Start created for the lab with the given name and Config.Dir: processes,
// devices, cgroups and dir. It needs neither the Config nor the contents of dir. It is idempotent and safe to call at
// any time, even after Start was killed. It attempts every step and joins the errors. For the last lab on the host, it
// restores the limit that Reserve raised.
//
// Mounts disappear with the nodes' namespaces and routes with the uplink, so they need no cleanup. Loop devices are
// released with their mounts; Clean waits for that.
func Clean(ctx context.Context, lab, dir string) error {
	if lab == "" || !strings.HasPrefix(dir, "/") || dir == "/" {
		return fmt.Errorf("%w: clean lab %q in %q: an absolute directory is needed", ErrInvalid, lab, dir)
	}

	ctx, cancel := context.WithTimeout(ctx, cleanTimeout)
	defer cancel()

	errs := []error{killNodeProcesses(ctx, dir), removeUplink(deviceName(lab, dir)), restoreLimits()}
	groups, err := cgroupHierarchies(cgroupName(lab, dir))
	errs = append(errs, err, removeCgroups(ctx, groups), waitForLoopDevices(ctx, dir))
	if err := os.RemoveAll(dir); err != nil {
		errs = append(errs, fmt.Errorf("remove directory of the nodes: %w", err))
	}
	return errors.Join(errs...)
}

// Preflight returns one message, with a fix, for each requirement of real nodes that the host does not meet.
func Preflight() []string {
	var missing []string
	if os.Geteuid() != 0 {
		missing = append(missing, "real nodes need root: run as root, or use simulated nodes")
	}

	packages := []struct{ program, name string }{{"nft", "nftables"}, {xtablesBinary, "iptables"}, {"mount", "mount"},
		{"nsenter", "util-linux"}}
	for _, p := range packages {
		if _, err := exec.LookPath(p.program); err != nil && !isInSbin(p.program) {
			missing = append(missing, fmt.Sprintf("real nodes need the program %s: apt-get install %s", p.program, p.name))
		}
	}

	groups, err := cgroupHierarchies("")
	switch {
	case err != nil || len(groups) == 0:
		missing = append(missing, "real nodes need cgroups mounted below /sys/fs/cgroup: mount them, or use simulated nodes")
	case len(groups) == 1 && groups[0].Options == "":
		enabled, _ := os.ReadFile(filepath.Join(groups[0].Mount, "cgroup.subtree_control"))
		for _, c := range missingControllers(string(enabled)) {
			missing = append(missing,
				fmt.Sprintf("real nodes need the cgroup controller %s: echo +%[1]s > %s/cgroup.subtree_control", c, groups[0].Mount))
		}
	}

	return missing
}

// missingControllers returns the cgroup v2 controllers that the kubelet requires and that are not in enabled.
func missingControllers(enabled string) []string {
	var missing []string
	for _, c := range []string{"cpu", "cpuset", "memory", "pids"} {
		if !slices.Contains(strings.Fields(enabled), c) {
			missing = append(missing, c)
		}
	}
	return missing
}

// isInSbin reports whether program is in an sbin directory. Those are in the nodes' PATH, but often not in the user's.
func isInSbin(program string) bool {
	for _, dir := range []string{"/usr/sbin/", "/sbin/"} {
		if _, err := os.Stat(dir + program); err == nil {
			return true
		}
	}
	return false
}
