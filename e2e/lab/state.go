//go:build linux

package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// State is the content of a lab's state.json. It is enough to display the lab and to remove it after its owner has
// exited.
type State struct {
	Name     string         `json:"name"`
	Owner    ProcessState   `json:"owner"`
	Serve    bool           `json:"serve,omitempty"` // the owner shuts the lab down on SIGTERM
	Ready    bool           `json:"ready"`
	Created  time.Time      `json:"created"`
	Clusters []ClusterState `json:"clusters"`
	// Processes lists the started processes, oldest first. It omits those of real nodes, which markedProcesses finds.
	Processes []ProcessState `json:"processes,omitempty"`
}

// ClusterState is the part of a State about one cluster.
type ClusterState struct {
	Name        string `json:"name"`
	Server      string `json:"server"` // direct URL
	Proxy       string `json:"proxy"`  // URL through the proxy
	PodCIDR     string `json:"podCIDR"`
	ServiceCIDR string `json:"serviceCIDR"`
	Simulated   int    `json:"simulatedNodes"`
	Real        int    `json:"realNodes"`
	// Network of the real nodes.
	Network realnode.Network `json:"network"`
	// Kubernetes is the version of the cluster, such as v1.37.3.
	Kubernetes string `json:"kubernetes"`
}

// ProcessState identifies a process even if its PID is reused.
type ProcessState struct {
	Name  string `json:"name"`
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // clock ticks since boot
}

const (
	stateFile = "state.json"
	lockFile  = "owner.lock"
	// markEnv is set to the lab's name in the environment of each of its processes. Lab names must therefore be unique
	// even across root directories.
	markEnv = "SPILLWAY_LAB"
	// rootEnv overrides the parent of the state directories.
	rootEnv = "SPILLWAY_LAB_DIR"
)

// Root returns the parent of this user's state directories: $SPILLWAY_LAB_DIR, or /var/tmp/spillway-lab-UID. The path
// is short because it contains Unix sockets, and on a disk because an overlay file system cannot hold the real nodes'
// containers.
func Root() string {
	if d := os.Getenv(rootEnv); d != "" {
		return d
	}
	return fmt.Sprintf("/var/tmp/spillway-lab-%d", os.Getuid())
}

// Dir returns the state directory of the named lab.
func Dir(name string) string { return filepath.Join(Root(), name) }

// newTempDir creates a temporary directory in Root. It retries, because the last lab to shut down removes Root.
func newTempDir() (string, error) {
	for try := 0; ; try++ {
		if err := ensureRoot(); err != nil {
			return "", err
		}
		tmp, err := os.MkdirTemp(Root(), ".new-")
		if err == nil || try == 3 || !errors.Is(err, os.ErrNotExist) {
			return tmp, err
		}
	}
}

// ensureRoot creates Root, private to this user.
func ensureRoot() error {
	if err := os.MkdirAll(Root(), 0o700); err != nil {
		return fmt.Errorf("create lab root directory: %w", err)
	}

	info, err := os.Lstat(Root())
	if err != nil {
		return fmt.Errorf("stat lab root directory: %w", err)
	}

	st, ok := info.Sys().(*syscall.Stat_t)
	if !info.IsDir() || !ok || int(st.Uid) != os.Getuid() {
		return fmt.Errorf("%s is not a directory owned by this user: remove it, or set %s to another", Root(), rootEnv)
	}
	return nil
}

// createStateDir atomically creates the state directory with its initial state, so that a lab is never visible without
// an owner. The returned lock is held until the owner closes it or exits.
func createStateDir(s State) (*os.File, error) {
	tmp, err := newTempDir()
	if err != nil {
		return nil, fmt.Errorf("create state directory: %w", err)
	}

	lock, err := initStateDir(tmp, s)
	if err == nil {
		err = os.Rename(tmp, Dir(s.Name))
	}
	if err == nil {
		return lock, nil
	}
	if lock != nil {
		_ = lock.Close()
	}

	_ = os.RemoveAll(tmp)
	if errors.Is(err, syscall.ENOTEMPTY) || errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("%w: %s", ErrExists, s.Name)
	}
	return nil, fmt.Errorf("create state directory of lab %s: %w", s.Name, err)
}

// removeDir renames the state directory before removing it, because concurrent readers would recreate its lock file. If
// this process dies in between, sweepTempDirs removes the rest.
func removeDir(name string) error {
	trash := filepath.Join(Root(), fmt.Sprintf(".new-%s-%d", name, time.Now().UnixNano()))
	if err := os.Rename(Dir(name), trash); err != nil {
		trash = Dir(name) // the directory is missing, or the disk is full
	}
	err := os.RemoveAll(trash)
	if errors.Is(err, syscall.ENOTEMPTY) { // another process created a file during the rename
		return os.RemoveAll(trash)
	}
	return err
}

func initStateDir(dir string, s State) (*os.File, error) {
	lock, err := tryLock(filepath.Join(dir, lockFile))
	if err != nil {
		return nil, err
	}
	for _, sub := range []string{"log", "run"} {
		if err := os.Mkdir(filepath.Join(dir, sub), 0o700); err != nil {
			return lock, err
		}
	}
	return lock, writeState(dir, s)
}

// errLocked means that another process holds the lock.
var errLocked = errors.New("locked by another process")

// tryLock locks the file exclusively, or returns errLocked without blocking. The lock is released when the file is
// closed or the process exits.
func tryLock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}

	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		return f, nil
	}

	_ = f.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, errLocked
	}
	return nil, err
}

func writeState(dir string, s State) error {
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, stateFile), append(data, '\n'), 0o600)
}

// writeFile replaces the file atomically.
func writeFile(path string, data []byte, mode os.FileMode) error {
	tmp := path + ".tmp"
	if err := os.WriteFile(tmp, data, mode); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// ReadState reads the state of the named lab. It returns ErrNotFound if there is none.
func ReadState(name string) (State, error) {
	var s State
	data, err := os.ReadFile(filepath.Join(Dir(name), stateFile))
	if errors.Is(err, os.ErrNotExist) {
		return s, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	if err != nil {
		return s, fmt.Errorf("read the state of lab %s: %w", name, err)
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("read the state of lab %s: %w", name, err)
	}

	return s, nil
}

// Names lists this user's labs, whether or not their owner is running.
func Names() ([]string, error) {
	entries, err := os.ReadDir(Root())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list labs: %w", err)
	}

	var names []string
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// IsAlive reports whether the process that owns the lab is running.
func IsAlive(name string) bool {
	lock, err := tryLock(filepath.Join(Dir(name), lockFile))
	if err == nil {
		_ = lock.Close()
	}
	return errors.Is(err, errLocked)
}

func currentProcess() ProcessState {
	pid := os.Getpid()
	start, _ := startTime(pid)
	return ProcessState{Name: filepath.Base(os.Args[0]), PID: pid, Start: start}
}

func (p ProcessState) String() string { return p.Name + " (" + strconv.Itoa(p.PID) + ")" }
