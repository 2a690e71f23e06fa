//go:build linux

package realnode_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// ownerEnv makes the test binary start and own a lab with the given name.
const ownerEnv = "SPILLWAY_REALNODE_TEST_OWNER"

func TestMain(m *testing.M) {
	if name := os.Getenv(ownerEnv); name != "" {
		_, err := lab.Up(context.Background(), lab.Options{
			Name: name, Progress: os.Stdout, Clusters: []lab.ClusterOptions{{Name: "east", Real: 1}},
		})
		fmt.Println("owner:", err)
		if err == nil {
			select {}
		}
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// TestRealNodes_OwnerKilled checks that the next owner cleans up a lab whose owner was killed. The long form
// also kills it while the lab is starting.
func TestRealNodes_OwnerKilled(t *testing.T) {
	requireRealNodes(t)
	if _, err := lab.Binaries(t.Context(), logWriter{t}, lab.BinaryNames(true)...); err != nil {
		t.Fatal(err)
	}

	before := readHostState(t)
	triggers := framework.ShortOrLong([]string{"ready after"}, []string{"API server ready", "real nodes joining", "ready after"})
	for i, trigger := range triggers {
		name := fmt.Sprintf("killed-%d-%d", os.Getpid(), i)
		plan := killOwner(t, name, trigger)
		start := time.Now()
		if err := lab.Sweep(t.Context()); err != nil {
			t.Error(err)
		}

		t.Logf("killed at %q, swept in %.2f s", trigger, time.Since(start).Seconds())
		leakCheck{lab: name, dir: lab.Dir(name), uplink: plan.Uplink}.expectNoLeaks(t)
		if _, err := os.Stat(lab.Dir(name)); !os.IsNotExist(err) {
			t.Errorf("the lab's directory: %v", err)
		}
	}

	if diff := cmp.Diff(before, readHostState(t)); diff != "" {
		t.Errorf("the machine has changed: -before +after:\n%s", diff)
	}
}

// killOwner starts a lab in another process and kills that process when it prints trigger.
func killOwner(t *testing.T, name, trigger string) realnode.Plan {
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
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()

	for lines := bufio.NewScanner(out); lines.Scan(); {
		if !strings.Contains(lines.Text(), trigger) {
			continue
		}
		nodes, err := realnode.Open(filepath.Join(lab.Dir(name), "real"))
		if err != nil {
			t.Fatal(err)
		}
		return nodes.Plan()
	}

	t.Fatalf("the owner exited without printing %q", trigger)
	return realnode.Plan{}
}
