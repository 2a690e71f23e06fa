//go:build linux

package joined

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/internal/network/netbench"
)

const (
	bulkAttemptDuration = 300 * time.Millisecond
	// bulkAttemptTimeout aborts a stuck attempt, so that the caller can retry with a new connection.
	bulkAttemptTimeout = 10 * time.Second
)

// podPID returns the host PID of a process in a pod's network namespace, or 0 if there is none.
func podPID(pod string) int {
	for pid, command := range processCommandLines() {
		environ, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		if strings.Contains(string(environ), "HOSTNAME="+pod+"\x00") && strings.Contains(string(command), "\x00serve\x00") {
			return pid
		}
	}
	return 0
}

// bulkCommand returns a command that runs `spillwayd netbench` in a pod's network namespace.
func (env *testEnv) bulkCommand(ctx context.Context, c *caller, args ...string) (*exec.Cmd, error) {
	pid := podPID(c.pod)
	if pid == 0 {
		return nil, fmt.Errorf("pod %s is not running", c.pod)
	}
	nsenterArgs := append([]string{"-t", strconv.Itoa(pid), "--net", filepath.Join(env.bin, "spillwayd"), "netbench"}, args...)
	return exec.CommandContext(ctx, "nsenter", nsenterArgs...), nil
}

// startBulkServer runs a netbench server in a pod until the test ends.
func (env *testEnv) startBulkServer(t testing.TB, c *caller) {
	t.Helper()
	cmd, err := env.bulkCommand(t.Context(), c, "serve")
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // t.Context is canceled by then, which kills the process
}

// measureThroughput sends bulk TCP to a pod that runs startBulkServer, then in the other direction, each for duration.
// It returns payload bytes per second. If no traffic passes, it blocks until ctx is done.
func (env *testEnv) measureThroughput(ctx context.Context, from, to *caller, duration time.Duration) (up, down float64, err error) {
	cmd, err := env.bulkCommand(ctx, from, "run", "--target", to.addr.String(), "--count", "0", "--duration",
		duration.String(), "--wait", "0s")
	if err != nil {
		return 0, 0, err
	}

	var out, stderr bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return 0, 0, fmt.Errorf("bulk transfer from %s to %s: %w: %s", from.pod, to.pod, errors.Join(err, ctx.Err()), stderr.String())
	}

	var r netbench.Result
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		return 0, 0, err
	}
	return r.UpBitsPerSecond / 8, r.DownBitsPerSecond / 8, nil
}

// tryBulk runs a short bulk transfer. It returns an error if that does not complete within bulkAttemptTimeout.
func (env *testEnv) tryBulk(ctx context.Context, from, to *caller) error {
	ctx, cancel := context.WithTimeout(ctx, bulkAttemptTimeout)
	defer cancel()
	_, _, err := env.measureThroughput(ctx, from, to, bulkAttemptDuration)
	return err
}

// runOnRouter runs a shell script on the WAN router.
func (env *testEnv) runOnRouter(t testing.TB, script string) {
	t.Helper()
	cmd, err := env.lab.RealNodes().RouterCommand(context.Background(), "sh", "-ec", script)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("on the router: %v: %s\n%s", err, out, script)
	}
}

// mustNodeShell is like nodeShell, but fails the test on error.
func (env *testEnv) mustNodeShell(t testing.TB, node, script string) {
	t.Helper()
	if out, err := env.nodeShell(context.Background(), node, script); err != nil {
		t.Fatalf("on %s: %v: %s\n%s", node, err, out, script)
	}
}

func (env *testEnv) clusterPlan(cluster string) realnode.ClusterPlan {
	for _, c := range env.lab.RealNodes().Plan().Clusters {
		if c.Name == cluster {
			return c
		}
	}
	return realnode.ClusterPlan{}
}
