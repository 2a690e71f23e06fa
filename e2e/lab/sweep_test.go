//go:build linux

package lab

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// ownerEnv makes the test binary the owner of a lab, see TestMain.
const ownerEnv = "SPILLWAY_LAB_TEST_OWNER"

func TestMain(m *testing.M) {
	if name := os.Getenv(ownerEnv); name != "" {
		os.Exit(runOwner(name))
	}
	os.Exit(m.Run())
}

// runOwner starts a lab, reports that it is up, and waits to be killed.
func runOwner(name string) int {
	_, err := Up(context.Background(), Options{Name: name, Clusters: DefaultClusters(1), Progress: os.Stdout})
	if err != nil {
		_ = json.NewEncoder(os.Stdout).Encode(err.Error())
		return 1
	}
	select {}
}

// owner is another process that owns a lab.
type owner struct {
	*os.Process
	exited chan struct{} // closed once the process has been reaped
}

func (o *owner) kill() {
	_ = o.Kill() // it may have already exited
	<-o.exited
}

// startOwner returns once the owner has printed message.
func startOwner(t *testing.T, name, message string) *owner {
	t.Helper()
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), ownerEnv+"="+name)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	o := &owner{cmd.Process, make(chan struct{})}
	lines := bufio.NewScanner(out)
	said := false
	for !said && lines.Scan() {
		t.Log(lines.Text())
		said = strings.Contains(lines.Text(), message)
	}

	go func() {
		defer close(o.exited)
		_ = cmd.Wait() // it is killed
	}()
	t.Cleanup(o.kill)

	if said {
		return o
	}

	t.Fatalf("the owner exited without printing %q", message)
	return nil
}

func TestSweep_OwnerKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two clusters")
	}

	for _, message := range []string{"API server ready", ": ready after"} {
		name := randomName()
		owner := startOwner(t, name, message)
		if !IsAlive(name) {
			t.Errorf("lab %s is not alive while its owner runs", name)
		}
		if err := Sweep(t.Context()); err != nil || !IsAlive(name) {
			t.Errorf("sweep with a living owner: %v, alive %v", err, IsAlive(name))
		}

		owner.kill()
		if left, _ := markedProcesses(name); len(left) < 2 {
			t.Errorf("%d processes survive their owner, so this test tests nothing", len(left))
		}

		begun := time.Now()
		if err := Sweep(t.Context()); err != nil {
			t.Error(err)
		}

		t.Logf("swept in %s", time.Since(begun).Round(time.Millisecond))
		assertGone(t, name)
	}
}

func TestDownNamed(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two clusters")
	}

	name := randomName()
	startOwner(t, name, "API server ready")
	if err := DownNamed(t.Context(), name, false); !errors.Is(err, ErrInUse) {
		t.Errorf("a living owner: got %v, want ErrInUse", err)
	}
	if err := DownNamed(t.Context(), name, true); err != nil {
		t.Error(err)
	}

	assertGone(t, name)
	if err := DownNamed(t.Context(), name, true); !errors.Is(err, ErrNotFound) {
		t.Errorf("removed lab: got %v, want ErrNotFound", err)
	}
}

// TestDownNamed_FilesGone checks that the processes are found even if the state directory was removed.
func TestDownNamed_FilesGone(t *testing.T) {
	name := randomName()
	cmd := exec.Command("/bin/sleep", "1000")
	cmd.Env = append(os.Environ(), markEnv+"="+name)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	if err := DownNamed(t.Context(), name, false); err != nil {
		t.Error(err)
	}

	var exit *exec.ExitError
	if err := <-ended; !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("the process ended with %v", err)
	}
}

func TestCreateStateDir(t *testing.T) {
	t.Setenv(rootEnv, t.TempDir())
	lock, err := createStateDir(State{Name: "claimed"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := createStateDir(State{Name: "claimed"}); !errors.Is(err, ErrExists) {
		t.Errorf("second createStateDir: %v", err)
	}
	if !IsAlive("claimed") {
		t.Error("not alive while the lock is held")
	}

	_ = lock.Close()
	if IsAlive("claimed") {
		t.Error("alive although the lock is not held")
	}

	names, err := Names()
	if err != nil || len(names) != 1 || names[0] != "claimed" {
		t.Errorf("names: %v %v", names, err)
	}
	if err := Sweep(t.Context()); err != nil {
		t.Fatal(err)
	}
	if names, _ := Names(); len(names) != 0 {
		t.Errorf("left: %v", names)
	}
}

// TestRemoveDir_WithConcurrentReaders covers the race with IsAlive, which recreates a missing lock file.
func TestRemoveDir_WithConcurrentReaders(t *testing.T) {
	t.Setenv(rootEnv, t.TempDir())
	const name = "looked-at"
	var looking sync.WaitGroup
	t.Cleanup(looking.Wait)

	looking.Go(func() {
		for t.Context().Err() == nil {
			IsAlive(name)
		}
	})

	for range 200 {
		lock, err := createStateDir(State{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(removeDir(name), lock.Close()); err != nil {
			t.Fatal(err)
		}
	}

	if left, err := os.ReadDir(Root()); err != nil || len(left) > 0 {
		t.Errorf("%v is left, %v", left, err)
	}
}
