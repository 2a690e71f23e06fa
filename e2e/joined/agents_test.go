//go:build linux

package joined

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// nodeAgent is the `spillwayd node` process of one node.
type nodeAgent struct {
	env  *testEnv
	side *testCluster
	node string
}

// install copies the binary and its kubeconfig to the node.
func (a *nodeAgent) install(ctx context.Context) error {
	return a.side.InstallAgent(ctx, a.node, filepath.Join(a.env.bin, "spillwayd"))
}

// start runs the agent in the Linux namespaces of its node. It terminates with the node.
func (a *nodeAgent) start(ctx context.Context) error { return a.side.StartAgent(ctx, a.node) }

// pid returns the agent's host PID, or 0 if it is not running.
func (a *nodeAgent) pid() int {
	want := []byte("/node/spillwayd\x00node\x00--node-name\x00" + a.node + "\x00")
	init, err := a.env.lab.RealNodes().PID(a.node)
	if err != nil {
		return 0
	}

	netnsOf := func(pid int) string {
		name, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)) // empty if the process has just exited
		return name
	}
	for pid, command := range processCommandLines() {
		if bytes.HasPrefix(command, want) && netnsOf(pid) == netnsOf(init) { // another lab may have a node of that name
			return pid
		}
	}
	return 0
}

// kill sends SIGKILL to the agent and waits until it has exited.
func (a *nodeAgent) kill(ctx context.Context) error {
	pid := a.pid()
	if pid == 0 {
		return fmt.Errorf("no agent runs on %s", a.node)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return err
	}
	return wait.PollUntilContextTimeout(ctx, 5*time.Millisecond, waitTimeout, true, func(context.Context) (bool, error) {
		return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH), nil // its ports are free
	})
}

// processCommandLines returns the command line of every process on the host, by PID.
func processCommandLines() map[int][]byte {
	out := map[int][]byte{}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return out
	}

	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if command, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline")); err == nil {
				out[pid] = command
			}
		}
	}
	return out
}

// setFaultRules replaces the nftables rules that inject faults on the WAN router. Each rule starts with its chain,
// "forward" or "post".
func (env *testEnv) setFaultRules(ctx context.Context, rules ...string) error {
	text := "add table inet fault\ndelete table inet fault\nadd table inet fault\n" +
		"add chain inet fault forward { type filter hook forward priority 0; }\n" +
		"add chain inet fault post { type nat hook postrouting priority 100; }\n"
	for _, r := range rules {
		text += "add rule inet fault " + r + "\n"
	}

	cmd, err := env.lab.RealNodes().RouterCommand(ctx, "nft", "-f", "-")
	if err != nil {
		return err
	}

	cmd.Stdin = strings.NewReader(text)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s\n%s", err, out, text)
	}
	return nil
}

// nodeShell runs a shell script in a node's network namespace.
func (env *testEnv) nodeShell(ctx context.Context, node, script string) (string, error) {
	pid, err := env.lab.RealNodes().PID(node)
	if err != nil {
		return "", err
	}
	out, err := exec.CommandContext(ctx, "nsenter", "-t", strconv.Itoa(pid), "--net", "sh", "-c", script).CombinedOutput()
	return string(out), err
}
