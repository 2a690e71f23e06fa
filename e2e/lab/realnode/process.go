//go:build linux

package realnode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// process is a running process with nodespec.EnvNode in its environment.
type process struct {
	pid  int
	dir  string // the node's Spec.Dir
	init bool   // PID 1 of its own PID namespace, or the router
}

// listNodeProcesses returns the processes of the nodes and routers under dir. It skips processes that exit during the
// scan.
func listNodeProcesses(dir string) ([]process, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}

	var found []process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		node, ok := nodeDirOfProcess(pid)
		if ok && (node == dir || strings.HasPrefix(node, dir+"/")) {
			found = append(found, process{pid: pid, dir: node, init: isInit(pid)})
		}
	}

	return found, nil
}

func nodeDirOfProcess(pid int) (dir string, ok bool) {
	environ, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "environ"))
	if err != nil {
		return "", false
	}
	for _, v := range bytes.Split(environ, []byte{0}) {
		if value, ok := strings.CutPrefix(string(v), nodespec.EnvNode+"="); ok {
			return value, true
		}
	}
	return "", false
}

// isInit reports whether the process's command line is "nodeinit init", which excludes the launcher and the components.
func isInit(pid int) bool {
	cmdline, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
	if err != nil {
		return false
	}
	args := strings.Split(string(cmdline), "\x00")
	return len(args) > 2 && args[1] == "init"
}

// initPIDFile, in a node's directory, caches the PID of its init process. Scanning all processes is slow on a busy
// host.
const initPIDFile = "init.pid"

// findInitPID returns the PID of the init process of the node with the given directory, or 0 if it is not running.
func findInitPID(dir string) (int, error) {
	cached, _ := os.ReadFile(filepath.Join(dir, initPIDFile)) // only a cache
	if pid, err := strconv.Atoi(string(cached)); err == nil {
		if node, _ := nodeDirOfProcess(pid); node == dir && isInit(pid) {
			return pid, nil
		}
	}

	all, err := listNodeProcesses(dir)
	if err != nil {
		return 0, err
	}

	for _, p := range all {
		if p.init && p.dir == dir {
			return p.pid, nil
		}
	}
	return 0, nil
}

// killNodeProcesses kills all processes of the nodes under dir and waits until they are gone or ctx is done.
func killNodeProcesses(ctx context.Context, dir string) error {
	for {
		all, err := listNodeProcesses(dir)
		if err != nil {
			return err
		}
		if len(all) == 0 {
			return nil
		}

		for _, p := range all {
			if err := syscall.Kill(p.pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("kill process %d: %w", p.pid, err)
			}
		}

		if err := sleep(ctx, 10*time.Millisecond); err != nil {
			return fmt.Errorf("wait for %d processes of %s to exit: %w", len(all), dir, err)
		}
	}
}
