//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// ErrNeedsRoot means that a non-root user requested real nodes.
var ErrNeedsRoot = errors.New("real nodes need root: run as root, or use simulated nodes")

// realNodes wraps package realnode. A nil *realNodes has no nodes.
type realNodes struct {
	config realnode.Config
	tools  realnode.Tools
	plan   realnode.Plan
	nodes  *realnode.Nodes // set by start
}

func (o Options) wantsReal() bool {
	return slices.ContainsFunc(o.Clusters, func(c ClusterOptions) bool { return c.Real > 0 })
}

// networkPrograms returns the binaries that only some pod networks need.
func (o Options) networkPrograms() []string {
	var names []string
	for _, c := range o.Clusters {
		for _, name := range realnode.Programs(c.Network, c.Policies) {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// checkReal runs the preflight checks for real nodes, before anything is created.
func checkReal(o Options) error {
	if !o.wantsReal() {
		return nil
	}
	if os.Geteuid() != 0 {
		return ErrNeedsRoot
	}

	missing := realnode.Preflight()
	if o.wantsStorage() {
		missing = append(missing, realnode.StoragePreflight()...)
	}
	if len(missing) > 0 {
		return errors.New(strings.Join(missing, "\n"))
	}
	return nil
}

// realDir returns package realnode's part of the state directory.
func realDir(name string) string { return filepath.Join(Dir(name), "real") }

// prepareReal builds the binaries for real nodes and adds the CSI driver to binaries. It returns nil if no cluster has
// real nodes.
func prepareReal(ctx context.Context, o Options, binaries map[string]string) (*realNodes, error) {
	if !o.wantsReal() {
		return nil, nil
	}

	cache, err := cacheBase()
	if err != nil {
		return nil, err
	}

	r := &realNodes{
		config: realnode.Config{Lab: o.Name, Dir: realDir(o.Name)},
		tools: realnode.Tools{
			HelpersBuilt: os.Getenv(builtEnv) != "", Cache: filepath.Join(cache, "real"),
			ExtraBinaries: slices.Concat(o.networkPrograms(), o.otherVersions(nodePrograms())),
			Storage:       o.wantsStorage(),
			Binary:        func(_ context.Context, name string) (string, error) { return binaryPath(binaries, name) },
		},
	}

	for _, c := range o.Clusters {
		r.config.Clusters = append(r.config.Clusters, realnode.Cluster{
			Name: c.Name, Nodes: c.realNodes(), Site: c.Site,
			PodCIDR: netip.MustParsePrefix(c.PodCIDR), ServiceCIDR: netip.MustParsePrefix(c.ServiceCIDR),
			Network: c.Network, Policies: c.Policies, Storage: c.Storage, KubeProxy: c.KubeProxy, Release: c.Kubernetes,
			StatusInterval: c.StatusInterval,
		})
	}

	if err := os.MkdirAll(r.tools.Cache, 0o755); err != nil {
		return nil, fmt.Errorf("create cache directory: %w", err)
	}
	if err := realnode.Prepare(ctx, r.tools); err != nil {
		return nil, fmt.Errorf("prepare the real nodes: %w", err)
	}
	if r.tools.Storage {
		binaries[realnode.CSIDriver], err = r.tools.CSIDriverPath()
	}
	return r, err
}

// reserve reserves the addresses on which the API servers will listen.
func (r *realNodes) reserve(ctx context.Context) error {
	if r == nil {
		return nil
	}
	var err error
	r.plan, err = realnode.Reserve(ctx, r.config, r.tools)
	if err != nil {
		return fmt.Errorf("reserve addresses for the real nodes: %w", err)
	}
	return nil
}

// apiAddress returns the address at which nodes of all clusters reach the API server of cluster i, or "" if there are
// no real nodes.
func (r *realNodes) apiAddress(i int) string {
	if r == nil {
		return ""
	}
	return r.plan.Clusters[i].APIServer.String()
}

// start returns when all real nodes are Ready. The clusters may start concurrently.
func (r *realNodes) start(ctx context.Context, l *Lab) error {
	if r == nil {
		return nil
	}

	var planes []realnode.ControlPlane
	for _, c := range l.clusters {
		planes = append(planes, c)
	}

	r.tools.Progress = l.progress
	var err error
	r.nodes, err = realnode.Start(ctx, r.config, r.plan, r.tools, planes)
	if err != nil {
		return fmt.Errorf("start the real nodes: %w", err)
	}
	return nil
}

// names returns the names of the real nodes of cluster i.
func (r *realNodes) names(i int) []string {
	if r == nil || i >= len(r.plan.Clusters) { // light clusters are not in the plan
		return nil
	}
	var names []string
	for _, n := range r.plan.Clusters[i].Nodes {
		names = append(names, n.Name)
	}
	return names
}

// kill kills a real node or, given NODE/COMPONENT, its containerd, kubelet or kube-proxy.
func (r *realNodes) kill(ctx context.Context, name string) error {
	if node, component, ok := strings.Cut(name, "/"); ok {
		return r.nodes.KillComponent(ctx, node, component)
	}
	return r.nodes.Kill(ctx, name)
}

func (r *realNodes) restart(ctx context.Context, name string) error {
	if node, component, ok := strings.Cut(name, "/"); ok {
		return r.nodes.RestartComponent(ctx, node, component)
	}
	return r.nodes.Restart(ctx, name)
}

// RealNodes returns a handle for running commands on, loading images into and killing the real nodes. It is nil if
// there are none.
func (l *Lab) RealNodes() *realnode.Nodes {
	if l.real == nil {
		return nil
	}
	return l.real.nodes
}

// cleanReal removes any state left by the named lab's real nodes. Only root can have created some.
func cleanReal(ctx context.Context, name string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	return realnode.Clean(ctx, name, realDir(name))
}
