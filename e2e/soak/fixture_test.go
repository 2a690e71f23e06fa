//go:build linux

package soak

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/invariants"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

const (
	home  = "home"
	cloud = "cloud" // has the pools a and b
	edge  = "edge"

	namespacePrefix = "soak-"
	timeout         = 3 * time.Minute
)

// fixture is the lab that all rounds of a run share.
type fixture struct {
	lab        *lab.Lab
	programs   string // the directory of spillway and spillwayd
	kubeconfig string // for the CLI
	clusters   map[string]*cluster
}

type cluster struct {
	*framework.ClusterClients
	controllers []*lab.Proc
}

func newFixture(t *testing.T) *fixture {
	ctx := t.Context()
	programs, err := buildRelease(ctx)
	must(t, err)

	f := &fixture{programs: programs, kubeconfig: filepath.Join(t.TempDir(), "kubeconfig"), clusters: map[string]*cluster{}}
	f.lab, err = lab.Up(ctx, lab.Options{Name: fmt.Sprint("soak-", os.Getpid()), Audit: true, Progress: os.Stderr, Clusters: []lab.ClusterOptions{
		{Name: home, Simulated: []lab.NodeGroup{{Count: 1}}},
		{Name: cloud, Simulated: []lab.NodeGroup{
			{Count: 1, Labels: map[string]string{"pool": "a"}},
			{Count: 1, Labels: map[string]string{"pool": "b"}},
		}},
		{Name: edge, Simulated: []lab.NodeGroup{{Count: 1}}},
	}})
	must(t, err)
	t.Cleanup(func() { must(t, f.lab.Down(context.WithoutCancel(ctx))) })
	t.Cleanup(func() { f.keepLogsIfFailed(t) })
	must(t, f.writeKubeconfig())

	var started errgroup.Group
	for name, replicas := range map[string]int{home: 2, cloud: 1, edge: 1} {
		clients, err := framework.NewClusterClients(ctx, f.lab.Cluster(name), "soak")
		must(t, err)

		c := &cluster{ClusterClients: clients}
		f.clusters[name] = c
		started.Go(func() error { return f.startSpillway(ctx, c, replicas) })
	}

	must(t, started.Wait())
	return f
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func buildRelease(ctx context.Context) (dir string, err error) {
	switch release := os.Getenv(releaseEnv); release {
	case "":
		return lab.BuildSpillway(ctx, os.Stderr)
	case "previous":
		return lab.PreviousRelease().Build(ctx)
	default:
		return "", fmt.Errorf("%s=%s is unknown: use previous, or leave it empty for the checkout", releaseEnv, release)
	}
}

func (f *fixture) keepLogsIfFailed(t *testing.T) {
	if !t.Failed() {
		return
	}

	root, err := gobuild.CheckoutRoot()
	must(t, err)

	dir := filepath.Join(root, "bin", "test-logs", f.lab.Name())
	must(t, lab.CopyLogs(f.lab.Name(), dir))
	t.Logf("the controllers' logs are in %s", dir)
}

// writeKubeconfig omits the lab's direct contexts, through which the CLI would reach a peer whose link is cut.
func (f *fixture) writeKubeconfig() error {
	config, err := clientcmd.LoadFromFile(f.lab.Kubeconfig())
	if err != nil {
		return err
	}

	for _, c := range f.lab.Clusters() {
		delete(config.Contexts, c.Name()+"-direct")
	}

	config.CurrentContext = home
	return clientcmd.WriteToFile(*config, f.kubeconfig)
}

// startSpillway installs the chart of the release under test, and runs its controllers.
func (f *fixture) startSpillway(ctx context.Context, c *cluster, replicas int) error {
	chart, err := f.command(ctx, "install", "--context", c.Name(), "--dry-run", "-o", "yaml", "--skip-preflight",
		"--set", "controller.enabled=false", "--set", "node.enabled=false").Output()
	if err != nil {
		return fmt.Errorf("render the chart: %w", err)
	}

	const manifests = "apiVersion: v1\nkind: Namespace\nmetadata: {name: %s}\n---\n%s"
	if err := c.Apply(ctx, fmt.Appendf(nil, manifests, lab.SpillwayNamespace, chart)); err != nil {
		return err
	}

	kubeconfig, err := c.SpillwaydKubeconfig(ctx)
	if err != nil {
		return err
	}

	for i := range replicas {
		controller, err := f.lab.Start(ctx, lab.Process{
			Name: fmt.Sprintf("%s-%d-%s", c.Name(), i, lab.Spillwayd), Path: filepath.Join(f.programs, lab.Spillwayd),
			Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", c.Name(), "--webhook-address", "127.0.0.1:0",
				"--identity", fmt.Sprint("replica-", i)}, // with the host name, both would lead
		})
		if err != nil {
			return err
		}
		c.controllers = append(c.controllers, controller)
	}

	return framework.WaitForLeader(ctx, c.Kube)
}

func (f *fixture) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(f.programs, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+f.kubeconfig)
	return cmd
}

// spillway runs the CLI, by default at home. The error has its output.
func (f *fixture) spillway(ctx context.Context, args ...string) error {
	if out, err := f.command(ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("spillway %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// ensurePeered lets home borrow from a provider. It retries, because an earlier peering may still be terminating.
func (f *fixture) ensurePeered(ctx context.Context, peer string) error {
	args := []string{"peer", "--remote-context", peer, "--tunnel", "Tunnel"}
	if peer == cloud {
		args = append(args, "--pool", "a:pool=a", "--pool", "b:pool=b")
	}
	return f.peerWithTunnel(ctx, peer, args)
}

func (f *fixture) observed(name string) invariants.Cluster {
	c := f.clusters[name]
	return invariants.Cluster{Name: name, Kube: c.Kube, AuditLog: c.AuditLog()}
}

func (f *fixture) checkNamespacesGone(ctx context.Context) error {
	for _, c := range f.clusters {
		list, err := c.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		for _, ns := range list.Items {
			if strings.HasPrefix(ns.Name, namespacePrefix) {
				return fmt.Errorf("%s still has the namespace %s: %+v", c.Name(), ns.Name, ns.Status)
			}
		}
	}
	return nil
}
