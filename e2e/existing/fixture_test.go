//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	// commandEnv makes the test binary run the command.
	commandEnv = "SPILLWAY_RUN_EXISTING"

	homeNode    = "home-real-1"
	gatewayNode = "cloud-real-1"
	workerNode  = "cloud-real-2"
)

// fixture is a lab whose names differ from those of framework.Start. The pool "fixed" has the cloud's real nodes. The
// pool "elastic" has no node, and grows.
type fixture struct {
	*lab.Lab
	home, cloud *framework.ClusterClients
	cli         string
}

var shared = framework.SharedFixture[*fixture]{Start: startFixture, Down: func(ctx context.Context, f *fixture) error { return f.Down(ctx) }}

func TestMain(m *testing.M) {
	if os.Getenv(commandEnv) != "" {
		main()
		return
	}
	os.Exit(shared.Main(m))
}

func elasticTaints() []corev1.Taint {
	return []corev1.Taint{{Key: "example.com/elastic", Effect: corev1.TaintEffectNoSchedule}}
}

func startFixture(ctx context.Context) (*fixture, error) {
	dir, err := lab.BuildSpillway(ctx, os.Stderr)
	if err != nil {
		return nil, err
	}

	f := &fixture{cli: filepath.Join(dir, "spillway")}
	f.Lab, err = lab.Up(ctx, lab.Options{Progress: os.Stderr, InCluster: true, Clusters: []lab.ClusterOptions{
		{Name: "home", Real: 1},
		{Name: "cloud", Real: 2, Simulated: []lab.NodeGroup{{Count: 1, Taints: elasticTaints()}}},
	}})
	if err != nil {
		return nil, err
	}
	if err := f.peer(ctx); err != nil {
		return nil, errors.Join(err, f.Down(ctx))
	}
	return f, nil
}

func (f *fixture) peer(ctx context.Context) (err error) {
	if f.home, err = framework.NewClusterClients(ctx, f.Cluster("home"), "test"); err != nil {
		return err
	}
	if f.cloud, err = framework.NewClusterClients(ctx, f.Cluster("cloud"), "test"); err != nil {
		return err
	}
	if err := f.LoadSpillway(ctx, lab.SpillwayOptions{}); err != nil {
		return err
	}

	for _, node := range []string{gatewayNode, workerNode} {
		_, err := f.cloud.Kube.CoreV1().Nodes().Patch(ctx, node, types.MergePatchType, []byte(`{"metadata":{"labels":{"group":"fixed"}}}`), metav1.PatchOptions{})
		if err != nil {
			return err
		}
	}

	for _, line := range []string{
		"install --context home",
		"install --context cloud --gateway-nodes " + gatewayNode,
		"peer --context home --remote-context cloud --pool fixed:group=fixed --pool elastic:group=elastic " +
			"--pool-taints elastic:example.com/elastic --pool-up-to elastic:cpu=8,memory=8Gi --pool-node-size elastic:cpu=4,memory=4Gi",
	} {
		if out, err := f.command(ctx, f.cli, line).CombinedOutput(); err != nil {
			return fmt.Errorf("spillway %s: %w\n%s", line, err, out)
		}
	}
	return nil
}

// command returns a command with the lab's kubeconfig, and without a terminal.
func (f *fixture) command(ctx context.Context, program, args string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, strings.Fields(args)...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+f.Kubeconfig(), commandEnv+"=1")
	return cmd
}

// start starts a command. The returned function waits for it, and checks its exit status and parts of its output.
func start(t *testing.T, cmd *exec.Cmd) func(status int, parts ...string) {
	t.Helper()
	var out strings.Builder
	cmd.Stdout = io.MultiWriter(&out, t.Output())
	cmd.Stderr = cmd.Stdout
	check(t, cmd.Start())

	return func(status int, parts ...string) {
		t.Helper()
		err := cmd.Wait()
		if cmd.ProcessState.ExitCode() != status {
			t.Errorf("%v: got %v, want exit status %d", cmd.Args[1:], err, status)
		}
		for _, part := range parts {
			if !strings.Contains(out.String(), part) {
				t.Errorf("the output lacks %q", part)
			}
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
