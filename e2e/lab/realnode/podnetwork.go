//go:build linux

package realnode

import (
	"fmt"
	"net/netip"
	"slices"
)

// Network is a type of pod network. It determines how pod IPs are allocated and routed, and which API objects publish
// them. Node.spec.podCIDRs is always set, as with kubeadm, but only Bridge and Flannel use it.
type Network string

const (
	// Bridge allocates pod IPs from the node's podCIDR, on a bridge, with one route per node. It is the default.
	Bridge Network = "bridge"
	// Blocks mimics Calico with VXLAN: a node owns scattered /26 blocks of the cluster's pod CIDR, and has a tunnel
	// address in the first.
	Blocks Network = "blocks"
	// Pools mimics Cilium: a node owns a subnet of a pool that is outside all podCIDRs.
	Pools Network = "pools"
	// Flat mimics the VPC CNI of EKS: pod IPs come from the node network, and nodes answer ARP for their pods.
	Flat Network = "flat"
	// Flannel runs real Flannel: pod IPs are allocated as with Bridge, and traffic between nodes uses VXLAN.
	Flannel Network = "flannel"
)

// Networks returns all network types.
func Networks() []Network { return []Network{Bridge, Blocks, Pools, Flat, Flannel} }

// Programs returns the additional binaries that nodes with this network run; see Tools.ExtraBinaries. Each is a
// component of the same name.
func Programs(n Network, policies bool) []string {
	var names []string
	if n == Flannel {
		names = append(names, string(Flannel))
	}
	if policies {
		names = append(names, Policies)
	}
	return names
}

// usesPodCIDR reports whether pod IPs come from the node's podCIDR.
func (n Network) usesPodCIDR() bool { return n == Bridge || n == Flannel }

const (
	podBlockBits   = 26 // prefix length of a block
	flatBits       = 24 // prefix length of the node CIDR with network Flat
	prefixBits     = 28 // prefix length of a pod prefix within that CIDR
	firstPodPrefix = 4  // index of the first pod prefix; the earlier ones hold node addresses
	maxPodPrefixes = 4  // per node
	poolBits       = 16 // minimum prefix length of a pool
)

// nodeCIDRs returns the node CIDR of each cluster. Small CIDRs are allocated from the start of the block, after the
// transfer network. Flat clusters, whose pods share the CIDR, get larger ones from the end.
func nodeCIDRs(clusters []Cluster, block netip.Prefix) ([]netip.Prefix, error) {
	free := 1 << (flatBits - blockBits) // number of unallocated large CIDRs
	cidrs := make([]netip.Prefix, len(clusters))
	for i, c := range clusters {
		cidrs[i] = subnet(block, subnetBits, i+1)
		if c.Network == Flat && free > 0 {
			free--
			cidrs[i] = subnet(block, flatBits, free)
		}
	}

	if len(clusters) >= free<<(subnetBits-flatBits) {
		return nil, fmt.Errorf("%w: %d clusters are too many with network %s", ErrInvalid, len(clusters), Flat)
	}
	return cidrs, nil
}

// allocatePodCIDRs sets the CIDRs that the cluster and its nodes allocate pod IPs from.
func (c *ClusterPlan) allocatePodCIDRs() error {
	c.Pods = c.PodCIDR
	switch c.Network {
	case Pools:
		var err error
		if c.Pods, err = c.pool(); err != nil {
			return err
		}
	case Flat:
		c.Pods = c.NodeCIDR
	}

	for j := range c.Nodes {
		var err error
		if c.Nodes[j].Pods, err = c.initialPodCIDRs(j); err != nil {
			return err
		}
	}
	return nil
}

// initialPodCIDRs returns the pod CIDRs that node j starts with.
func (c *ClusterPlan) initialPodCIDRs(j int) ([]netip.Prefix, error) {
	podCIDR := c.Nodes[j].PodCIDR
	switch c.Network {
	case Blocks:
		block, err := c.nextBlock(j)
		return []netip.Prefix{block}, err
	case Pools:
		return []netip.Prefix{subnet(c.Pods, podCIDR.Bits(), j)}, nil
	case Flat:
		return c.podPrefixes(j)
	}

	return []netip.Prefix{podCIDR}, nil
}

// pool returns a separate CIDR for pods. It is derived from the cluster's CIDRs, so clusters with equal CIDRs get equal
// pools.
func (c *ClusterPlan) pool() (netip.Prefix, error) {
	near := c.PodCIDR.Addr().As4()
	for i := range 256 {
		at := netip.AddrFrom4([4]byte{10, near[1] ^ 64 + byte(i), near[2], near[3]})
		pool := netip.PrefixFrom(at, max(c.PodCIDR.Bits(), poolBits)).Masked()
		if !overlapsAny(pool, []netip.Prefix{c.PodCIDR, c.ServiceCIDR}) {
			return pool, nil
		}
	}
	return netip.Prefix{}, fmt.Errorf("%w: cluster %s: pods %s leave no space for a pool in 10.0.0.0/8: use a /16",
		ErrInvalid, c.Name, c.PodCIDR)
}

// podPrefixes returns the subnets of the node CIDR for the pods of node j. They are interleaved so that a node's
// prefixes are not contiguous.
func (c *ClusterPlan) podPrefixes(j int) ([]netip.Prefix, error) {
	all := 1<<(prefixBits-flatBits) - firstPodPrefix
	perNode := min(maxPodPrefixes, all/len(c.Nodes))
	if perNode == 0 {
		return nil, fmt.Errorf("%w: cluster %s: %d nodes are too many with network %s: at most %d", ErrInvalid, c.Name,
			len(c.Nodes), Flat, all)
	}

	var prefixes []netip.Prefix
	for i := range perNode {
		prefixes = append(prefixes, subnet(c.NodeCIDR, prefixBits, firstPodPrefix+i*len(c.Nodes)+j))
	}
	return prefixes, nil
}

// maxPods returns a node's default pod limit: the Kubernetes default, or less if addresses are scarce. In each CIDR,
// the first and last addresses are reserved and one belongs to the node.
func (c ClusterPlan) maxPods(n NodePlan) int32 {
	const defaultMaxPods = 110
	if c.Network.usesPodCIDR() {
		return defaultMaxPods
	}
	capacity := 0
	for _, p := range n.Pods {
		capacity += 1<<(32-p.Bits()) - 3
	}
	return int32(min(defaultMaxPods, capacity))
}

func (c Cluster) validateNetwork() error {
	if c.Network != "" && !slices.Contains(Networks(), c.Network) {
		return fmt.Errorf("%w: cluster %s: there is no network %q, only %v", ErrInvalid, c.Name, c.Network, Networks())
	}
	return nil
}
