//go:build linux

package lab

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// Options configures Up. The zero value is two clusters, east and west, with two simulated nodes each.
type Options struct {
	// Name must be unique per user and machine, and consist of at most 20 of a-z, 0-9 and '-'. The default is a random
	// name.
	Name string
	// Clusters in order. Empty means DefaultClusters(2).
	Clusters []ClusterOptions
	// Progress receives one line per step. It may be nil.
	Progress io.Writer `json:"-"`
	// Audit enables the API servers' audit logs, so that Requests can count by client. It costs CPU, so benchmarks
	// leave it off.
	Audit bool
	// Profiling makes the API servers and the controller managers serve profiles; see CPUProfile.
	Profiling bool
	// InCluster prepares the clusters for Spillway in pods: API servers reach
	// the pods and Services of their cluster, through its real nodes, and pods
	// reach the API server of every cluster, also through its proxy. Each
	// cluster needs a real node.
	InCluster bool
	// Serve means that the owner serves the control socket and shuts the lab down on SIGTERM; see DownNamed.
	Serve bool
}

// ClusterOptions describes one cluster.
type ClusterOptions struct {
	// Name of the cluster and of its contexts NAME and NAME-direct.
	Name string
	// Simulated nodes, by group.
	Simulated []NodeGroup
	// Real is the number of real nodes; more than 0 needs root.
	Real int
	// Metrics runs metrics-server next to the cluster to serve metrics.k8s.io (for `kubectl top` or a CPU-based
	// HorizontalPodAutoscaler). It scrapes all nodes except simulated ones, which have no kubelet.
	Metrics bool
	// Karpenter runs Karpenter beside the cluster, with a NodePool of simulated nodes. Further NodePools must set the
	// node label lab.spillway.dev/simulated to "true".
	Karpenter bool
	// InstanceTypes, if set, replaces the instance types of Karpenter's cloud provider, which have no GPUs. It maps names
	// to capacities. Karpenter reserves 100m of CPU and 10Mi of memory on each node.
	InstanceTypes map[string]corev1.ResourceList
	// PodGroups enables the PodGroup API and gang scheduling. It needs Kubernetes 1.37.
	PodGroups bool
	// Network is the kind of pod network of the real nodes; the default is
	// realnode.Bridge. With Blocks, Pools and Flat pods have addresses that are
	// not in their node's podCIDR.
	Network realnode.Network
	// Site puts the real nodes in a private network, and needs Options.InCluster. With realnode.Cloud, the cluster also
	// has UDP load balancers, a mutating policy and CloudAudience. Karpenter's nodes are then small and in the VPC, and
	// the only StorageClass is gp2.
	Site realnode.Site
	// Policies enables NetworkPolicy enforcement on the real nodes. Without it, policies are not enforced.
	Policies bool
	// Storage installs a CSI driver for the real nodes, with the StorageClasses
	// ClassDisk (the default), ClassFixed, ClassXFS and ClassShared.
	Storage bool
	// StatusInterval is how often the kubelets check for changes of their Node's status. Mounting and detaching a volume
	// each wait for that. Zero means the kubelet's default of 10 s.
	StatusInterval time.Duration
	// KubeProxy is the mode of kube-proxy on the real nodes; the default is
	// realnode.IPTables.
	KubeProxy realnode.ProxyMode
	// Kubernetes is the version of the API server, the controllers and the kubelets, such as 1.34 or 1.34.4. Empty
	// means the lab's default.
	Kubernetes string
	// PodCIDR and ServiceCIDR default to 10.(100+i).0.0/16 and
	// 10.(200+i).0.0/16 for cluster number i. Two clusters may overlap.
	PodCIDR, ServiceCIDR string
	// WithoutSpillway makes StartSpillway skip the cluster, so that it can be the control of a measurement.
	WithoutSpillway bool

	light bool // see AddLightClusters
}

// NodeGroup is a set of identical simulated nodes, named PREFIX-1, PREFIX-2, …
type NodeGroup struct {
	// Prefix defaults to CLUSTER-node, followed by the group's number for all groups but the first.
	Prefix string
	Count  int
	// Capacity overrides the defaults of 32 CPUs, 128Gi and 250 pods, key by key.
	Capacity corev1.ResourceList
	Labels   map[string]string
	Taints   []corev1.Taint
}

// DefaultClusters returns the clusters east and west with n simulated nodes each.
func DefaultClusters(n int) []ClusterOptions {
	group := []NodeGroup{{Count: n}}
	return []ClusterOptions{{Name: "east", Simulated: group}, {Name: "west", Simulated: group}}
}

// maxClusters is limited by the default CIDRs.
const maxClusters = 50

var (
	// ErrInvalid is wrapped by every error about invalid options. Nothing was created.
	ErrInvalid = errors.New("invalid lab options")
	// ErrExists means that a lab with this name is already running.
	ErrExists = errors.New("a lab with this name is already running")
	// ErrNotFound means that there is no lab with this name.
	ErrNotFound = errors.New("no such lab")

	validName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,18}[a-z0-9])?$`)
)

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// withDefaults applies defaults and validates the options.
func (o Options) withDefaults() (Options, error) {
	if o.Name == "" {
		o.Name = randomName()
	}
	if !validName.MatchString(o.Name) {
		return o, invalid("name %q: use at most 20 of a-z, 0-9 and '-'", o.Name)
	}
	if len(o.Clusters) == 0 {
		o.Clusters = DefaultClusters(2)
	}
	if len(o.Clusters) > maxClusters {
		return o, invalid("%d clusters: at most %d", len(o.Clusters), maxClusters)
	}

	if o.Progress == nil {
		o.Progress = io.Discard
	}

	clusters := make([]ClusterOptions, len(o.Clusters))
	seen := map[string]bool{}
	for i, c := range o.Clusters {
		c, err := c.withDefaults(i)
		if err != nil {
			return o, err
		}
		if c, err = c.withSiteDefaults(o.InCluster); err != nil {
			return o, err
		}
		if seen[c.Name] {
			return o, invalid("two clusters are named %q", c.Name)
		}
		if o.InCluster && c.Real == 0 {
			return o, invalid("cluster %s has no real node to run Spillway on", c.Name)
		}

		seen[c.Name] = true
		clusters[i] = c
	}

	o.Clusters = clusters
	return o, nil
}

func (c ClusterOptions) withDefaults(i int) (ClusterOptions, error) {
	if c.Name == "" {
		c.Name = fmt.Sprintf("cluster-%d", i+1)
	}
	if !validName.MatchString(c.Name) {
		return c, invalid("cluster name %q: use at most 20 of a-z, 0-9 and '-'", c.Name)
	}

	var err error
	if c.Kubernetes, err = versionFor(c.Kubernetes, i); err != nil {
		return c, err
	}
	if c.PodCIDR == "" {
		c.PodCIDR = fmt.Sprintf("10.%d.0.0/16", 100+i)
	}
	if c.ServiceCIDR == "" {
		c.ServiceCIDR = fmt.Sprintf("10.%d.0.0/16", 200+i)
	}

	for _, cidr := range []string{c.PodCIDR, c.ServiceCIDR} {
		if p, err := netip.ParsePrefix(cidr); err != nil || !p.Addr().Is4() || p != p.Masked() {
			return c, invalid("cluster %s: %q is not an IPv4 CIDR such as 10.100.0.0/16", c.Name, cidr)
		}
	}

	if c.Real < 0 {
		return c, invalid("cluster %s: %d real nodes", c.Name, c.Real)
	}

	c.Network = cmp.Or(c.Network, realnode.Bridge)
	if !slices.Contains(realnode.Networks(), c.Network) {
		return c, invalid("cluster %s: there is no network %q, only %v", c.Name, c.Network, realnode.Networks())
	}
	if c.Network != realnode.Bridge && c.Real == 0 {
		return c, invalid("cluster %s: network %s needs real nodes", c.Name, c.Network)
	}

	c.KubeProxy = cmp.Or(c.KubeProxy, realnode.IPTables)
	if !slices.Contains(realnode.ProxyModes(), c.KubeProxy) {
		return c, invalid("cluster %s: unknown kube-proxy mode %q: use one of %v", c.Name, c.KubeProxy, realnode.ProxyModes())
	}
	if c.Policies && c.Real == 0 {
		return c, invalid("cluster %s: only real nodes enforce NetworkPolicies", c.Name)
	}
	if c.Storage && c.Real == 0 {
		return c, invalid("cluster %s: the CSI driver needs real nodes", c.Name)
	}

	groups := make([]NodeGroup, len(c.Simulated))
	for g, group := range c.Simulated {
		if group.Count < 0 {
			return c, invalid("cluster %s: %d nodes", c.Name, group.Count)
		}
		groups[g] = group.withDefaults(c.Name, g)
	}

	c.Simulated = groups
	return c, nil
}

func (g NodeGroup) withDefaults(cluster string, i int) NodeGroup {
	if g.Prefix == "" {
		g.Prefix = cluster + "-node"
		if i > 0 {
			g.Prefix = fmt.Sprintf("%s%d", g.Prefix, i+1)
		}
	}

	capacity := corev1.ResourceList{
		corev1.ResourceCPU:    resource.MustParse("32"),
		corev1.ResourceMemory: resource.MustParse("128Gi"),
		corev1.ResourcePods:   resource.MustParse("250"),
	}

	for k, v := range g.Capacity {
		capacity[k] = v
	}

	g.Capacity = capacity
	return g
}

func (o Options) wantsSimulated() bool {
	return slices.ContainsFunc(o.Clusters, func(c ClusterOptions) bool { return c.simulatedCount() > 0 || c.Karpenter })
}

func (o Options) wantsKarpenter() bool {
	return slices.ContainsFunc(o.Clusters, func(c ClusterOptions) bool { return c.Karpenter })
}

func (o Options) wantsStorage() bool {
	return slices.ContainsFunc(o.Clusters, func(c ClusterOptions) bool { return c.Storage })
}

func (o Options) wantsMetrics() bool {
	return slices.ContainsFunc(o.Clusters, func(c ClusterOptions) bool { return c.Metrics })
}

func (c ClusterOptions) simulatedCount() int {
	n := 0
	for _, g := range c.Simulated {
		n += g.Count
	}
	return n
}

func randomName() string {
	b := make([]byte, 3)
	_, _ = rand.Read(b) // never fails, see crypto/rand
	return "lab-" + hex.EncodeToString(b)
}
