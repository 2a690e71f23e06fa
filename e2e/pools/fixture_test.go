//go:build linux

package pools

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	// timeout stops a test that is stuck. It is below the five minutes after which Spillway and Kubernetes resync, and
	// the default of comeHome.stabilization.
	timeout = 3 * time.Minute
	// quietPeriod is how long a test watches for something that must not happen.
	quietPeriod = 3 * time.Second
	// parallelTests keeps a Peering within v1alpha1.MaxPools, because a test adds at most two pools to it.
	parallelTests = "7"

	gpu = "nvidia.com/gpu"
)

var shared = framework.SharedFixture[*fixture]{
	Start: newFixture,
	Down:  func(ctx context.Context, f *fixture) error { return f.lab.Down(ctx) },
}

func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", parallelTests); err != nil {
		panic(err)
	}
	os.Exit(shared.Main(m))
}

type fixture struct {
	lab                       *lab.Lab
	home, cloud, mixed, plain *cluster
	old                       *cluster // nil if the checkout has no history
}

// cluster is a cluster with Spillway.
type cluster struct {
	*framework.ClusterClients
	lab       *lab.Lab
	programs  string // the directory of its spillway and spillwayd
	spillwayd *lab.Proc
	peerings  sync.Mutex // serializes changes of its Peerings
}

func newFixture(ctx context.Context) (*fixture, error) {
	current, err := lab.BuildSpillway(ctx, os.Stderr)
	if err != nil {
		return nil, err
	}

	previous, err := lab.SecondRelease().Build(ctx)
	if err != nil && !errors.Is(err, lab.ErrNoHistory) {
		return nil, err
	}

	system := []lab.NodeGroup{{Count: 1, Capacity: resources("cpu: 2"),
		Taints: []corev1.Taint{{Key: "CriticalAddonsOnly", Effect: corev1.TaintEffectNoSchedule}}}}
	options := []lab.ClusterOptions{
		{Name: "home", Simulated: system, PodGroups: true},
		{Name: "cloud", Karpenter: true, InstanceTypes: map[string]corev1.ResourceList{
			"small": resources("cpu: 4, memory: 16Gi"),
			"large": resources("cpu: 32, memory: 128Gi"),
			"gpu":   resources("cpu: 8, memory: 64Gi, " + gpu + ": 4"),
		}},
		{Name: "mixed", Simulated: system},
		{Name: "plain", Simulated: system},
	}

	if previous != "" {
		options = append(options, lab.ClusterOptions{Name: "old", Simulated: system})
	}

	f := &fixture{}
	if f.lab, err = lab.Up(ctx, lab.Options{Clusters: options, Progress: os.Stderr}); err != nil {
		return nil, err
	}
	if err := f.start(ctx, current, previous); err != nil {
		return nil, errors.Join(err, f.lab.Down(ctx))
	}
	return f, nil
}

// start runs Spillway in all clusters, and peers home with those that several tests use.
func (f *fixture) start(ctx context.Context, current, previous string) error {
	var started, peered errgroup.Group
	for name, c := range map[string]**cluster{"home": &f.home, "cloud": &f.cloud, "mixed": &f.mixed, "plain": &f.plain, "old": &f.old} {
		if f.lab.Cluster(name) == nil {
			continue
		}

		*c = &cluster{lab: f.lab, programs: current}
		install := f.lab.Cluster(name).InstallSpillway
		if name == "old" {
			f.old.programs = previous
			install = f.old.installOwnChart
		}
		started.Go(func() error { return (*c).start(ctx, name, install) })
	}

	if err := started.Wait(); err != nil {
		return err
	}

	for _, provider := range []*cluster{f.cloud, f.mixed, f.plain} {
		peered.Go(func() error { return f.home.peer(ctx, provider) })
	}

	if err := peered.Wait(); err != nil {
		return err
	}

	// The first pool has the Peering's own node. An empty one in that position lets tests add and remove theirs freely.
	for _, provider := range []*cluster{f.cloud, f.mixed} {
		if err := errors.Join(
			provider.patchPeering(ctx, "home", types.MergePatchType, "{spec: {share: {pools: [{name: first, nodeSelector: {pool: first}}]}}}"),
			f.home.patchPeering(ctx, provider.Name(), types.MergePatchType, "{spec: {borrow: {pools: [{name: first}]}}}"),
		); err != nil {
			return err
		}
	}

	return nil
}

func (c *cluster) start(ctx context.Context, name string, install func(context.Context) (kubeconfig string, err error)) (err error) {
	if c.ClusterClients, err = framework.NewClusterClients(ctx, c.lab.Cluster(name), "pools"); err != nil {
		return err
	}

	kubeconfig, err := install(ctx)
	if err != nil {
		return fmt.Errorf("install Spillway in %s: %w", name, err)
	}

	c.spillwayd, err = c.lab.Start(ctx, lab.Process{
		Name: name + "-" + lab.Spillwayd, Path: filepath.Join(c.programs, lab.Spillwayd),
		Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", name, "--webhook-address", "127.0.0.1:0"},
	})
	if err != nil {
		return err
	}
	return framework.WaitForLeader(ctx, c.Kube)
}

// installOwnChart is lab.Cluster.InstallSpillway with the chart in the cluster's CLI.
func (c *cluster) installOwnChart(ctx context.Context) (kubeconfig string, err error) {
	manifests, err := c.command(ctx, "install", "--dry-run", "-o", "yaml", "--skip-preflight",
		"--set", "controller.enabled=false", "--set", "node.enabled=false").Output()
	if err != nil {
		return "", fmt.Errorf("render the chart: %w", err)
	}
	namespace := "apiVersion: v1\nkind: Namespace\nmetadata: {name: " + lab.SpillwayNamespace + "}\n---\n"
	if err := c.Apply(ctx, append([]byte(namespace), manifests...)); err != nil {
		return "", err
	}
	return c.SpillwaydKubeconfig(ctx)
}

func (c *cluster) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(c.programs, "spillway"), append(args, "--context", c.Name())...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+c.lab.Kubeconfig())
	return cmd
}

// spillway runs the CLI of the cluster's version on it, and returns the combined output.
func (c *cluster) spillway(ctx context.Context, args ...string) (string, error) {
	out, err := c.command(ctx, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("spillway %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// peer lets the cluster borrow from a provider. Each Peering is named after the other cluster.
func (c *cluster) peer(ctx context.Context, provider *cluster, flags ...string) error {
	_, err := c.spillway(ctx, append([]string{"peer", "--remote-context", provider.Name(), "--tunnel", "Off",
		"--timeout", timeout.String()}, flags...)...)
	return err
}

func (c *cluster) logTail(lines int) string {
	text, err := os.ReadFile(c.spillwayd.Log())
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
