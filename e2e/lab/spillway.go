//go:build linux

package lab

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/charts"
)

const (
	// Spillwayd is the name of the component that StartSpillway adds to each
	// cluster, for Component, Kill and Restart.
	Spillwayd = "spillwayd"
	// SpillwayNamespace holds the ServiceAccount named Spillwayd, and AgentNamespace holds the agents' ServiceAccount.
	SpillwayNamespace = charts.ReleaseNamespace
	AgentNamespace    = "spillway-node"
)

// SpillwayOptions configures StartSpillway.
type SpillwayOptions struct {
	// Binary is the path of spillwayd. If empty, it is built from the checkout.
	Binary string
	// Args are appended to, and override, `controller --kubeconfig FILE --context CLUSTER --webhook-address 127.0.0.1:0
	// --kubelet-address ADDRESS` and, with real nodes, the pod usage flags. ADDRESS is where nodes and pods reach the
	// API server, or 127.0.0.1 without real nodes.
	Args []string
	// Env is added to the environment.
	Env []string
	// ArgsFor, if set, returns per-cluster arguments that follow Args, such as an address.
	ArgsFor func(cluster string) []string
	// Services enables the exchange of exported Services between clusters whose Peerings allow it.
	Services bool
	// Agents makes every real node a gateway of the tunnel, with an agent
	// (`spillwayd node`) on it.
	Agents bool
	// InCluster runs Spillway in pods, using `spillway install`, instead of as local processes. It requires
	// Options.InCluster. Args, Env and ArgsFor are ignored.
	InCluster bool
	// CLI is the path of spillway, for InCluster. If empty, it is built from the checkout.
	CLI string
	// Values of the chart, for InCluster.
	Values map[string]any
}

// withDefaults builds the unspecified binaries from the checkout.
func (o SpillwayOptions) withDefaults(ctx context.Context, l *Lab) (SpillwayOptions, error) {
	if o.Binary != "" && (o.CLI != "" || !o.InCluster) {
		return o, nil
	}

	l.progress("building spillway and spillwayd")
	folder, err := BuildSpillway(ctx, l.opts.Progress)
	if err != nil {
		return o, err
	}

	o.Binary = cmp.Or(o.Binary, filepath.Join(folder, Spillwayd))
	o.CLI = cmp.Or(o.CLI, filepath.Join(folder, "spillway"))
	return o, nil
}

// VersionFlag returns the linker flag that sets a binary's version.
func VersionFlag(version string) string {
	return "-X github.com/spillway-dev/spillway/internal/version.version=" + version
}

// StartSpillway installs Spillway's CRDs and RBAC in every cluster and runs one spillwayd per cluster. Each connects
// directly to its own API server, so cutting a Link affects only peers. It returns once the processes have started,
// possibly before they are ready. With o.InCluster, it returns when all Spillway pods are ready, and the logs are pod
// logs.
func (l *Lab) StartSpillway(ctx context.Context, o SpillwayOptions) error {
	o, err := o.withDefaults(ctx, l)
	if err != nil {
		return err
	}
	if o.InCluster {
		return l.installAll(ctx, o)
	}

	g, ctx := errgroup.WithContext(ctx)
	for _, c := range l.spillwayClusters() {
		g.Go(func() error {
			if err := c.startSpillway(ctx, o); err != nil {
				return fmt.Errorf("start Spillway in cluster %s: %w", c.Name(), err)
			}
			l.progress("cluster %s: spillwayd is running", c.Name())
			return nil
		})
	}

	return g.Wait()
}

func (l *Lab) spillwayClusters() []*Cluster {
	return slices.DeleteFunc(slices.Clone(l.clusters), func(c *Cluster) bool { return c.opts.WithoutSpillway })
}

func (c *Cluster) startSpillway(ctx context.Context, o SpillwayOptions) error {
	if o.ArgsFor != nil {
		o.Args = append(slices.Clone(o.Args), o.ArgsFor(c.Name())...)
	}

	values := map[string]any{}
	if o.Services {
		values["services"] = map[string]any{"enabled": true}
		o.Args = append([]string{"--exchange-services"}, o.Args...)
	}

	kubeconfig, err := c.installOutOfCluster(ctx, values)
	if err != nil {
		return err
	}

	usage, err := c.usageArgs(ctx)
	if err != nil {
		return err
	}

	p, err := c.lab.Start(ctx, Process{
		Name: c.Name() + "-" + Spillwayd, Path: o.Binary, Env: o.Env, light: c.opts.light,
		Args: slices.Concat([]string{"controller", "--kubeconfig", kubeconfig, "--context", c.Name(), "--webhook-address", "127.0.0.1:0",
			"--kubelet-address", c.layout.port.ip}, usage, o.Args),
	})
	if err != nil {
		return err
	}

	c.mu.Lock()
	c.procs[Spillwayd] = p
	c.mu.Unlock()

	if o.Agents {
		return c.startAgents(ctx, o.Binary)
	}
	return nil
}

// InstallSpillway applies the chart's objects for an out-of-cluster spillwayd: CRDs, RBAC, admission policies and the
// StorageClass. It returns a kubeconfig for spillwayd's ServiceAccount, whose context is named after the cluster.
func (c *Cluster) InstallSpillway(ctx context.Context) (kubeconfig string, err error) {
	return c.installOutOfCluster(ctx, map[string]any{})
}

// installOutOfCluster is InstallSpillway with additional chart values.
func (c *Cluster) installOutOfCluster(ctx context.Context, values map[string]any) (kubeconfig string, err error) {
	values["controller"] = map[string]any{"enabled": false}
	values["node"] = map[string]any{"enabled": false}
	manifests, err := charts.Render(values, charts.RenderOptions{})
	if err != nil {
		return "", err
	}

	a, err := newApplier(c.Config())
	if err != nil {
		return "", err
	}
	if err := a.apply(ctx, []byte(namespaceManifest)); err != nil {
		return "", err
	}
	if err := a.apply(ctx, charts.Join(manifests)); err != nil {
		return "", fmt.Errorf("apply the chart: %w", err)
	}
	if err := a.waitEstablished(ctx); err != nil {
		return "", err
	}

	return c.SpillwaydKubeconfig(ctx)
}

// SpillwaydKubeconfig writes a kubeconfig for the ServiceAccount of an installed spillwayd, and returns its path. Its
// context is the cluster's name.
func (c *Cluster) SpillwaydKubeconfig(ctx context.Context) (string, error) {
	as, err := c.tokenAccess(ctx, SpillwayNamespace, Spillwayd)
	if err != nil {
		return "", err
	}
	as.name = c.Name()
	path := c.layout.kubeconfig(Spillwayd)
	return path, writeKubeconfig(path, as)
}

// namespaceManifest is the release namespace, which Helm creates and the chart does not contain.
const namespaceManifest = `apiVersion: v1
kind: Namespace
metadata:
  name: ` + SpillwayNamespace + `
`
