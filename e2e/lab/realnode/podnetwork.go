//go:build linux

package realnode

import (
	"fmt"
	"net/netip"
	"slices"
)

// Network is a kind of pod network: where pods get their addresses, how packets find them, and which objects tell others. In all kinds
// Node.spec.podCIDRs is set, as kubeadm does; only Bridge and Flannel keep to it.
type Network string

const (
	// Bridge gives pods addresses of their node's podCIDR, on a bridge, with a route per node. It is the default.
	Bridge Network = "bridge"
	// Blocks is what Calico does: a node has /26 blocks of the cluster's pod range, here out of another node's podCIDR, with a route each.
	Blocks Network = "blocks"
	// Pools is what Cilium does: a node has a part of a pool that is outside of all podCIDRs.
	Pools Network = "pools"
	// Flat is what the VPC CNI of EKS does: pods have addresses of the nodes' own network, where their node answers for them.
	Flat Network = "flat"
	// Flannel is Flannel itself: addresses are as with Bridge, and packets for other nodes go through its vxlan.
	Flannel Network = "flannel"
)

// Networks are all kinds.
func Networks() []Network { return []Network{Bridge, Blocks, Pools, Flat, Flannel} }

// Programs are the names of what nodes with such a network run in addition, see Tools.More. They are components of that name.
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

// followsPodCIDR says that pods have addresses of their node's podCIDR.
func (n Network) followsPodCIDR() bool { return n == Bridge || n == Flannel }

const (
	blockSize  = 26 // bits of a block
	flatBits   = 24 // of the range of a cluster's nodes where pods have addresses there, too
	prefixBits = 28 // of a part that a node has for pods in such a range
	firstPods  = 4  // the number of the first such part: nodes come before it
	mostParts  = 4  // that a node has
	poolBits   = 16 // of a pool, at most
)

// nodeRanges are the ranges of the clusters' nodes: small ones from the front of the block on, after the transfer network, and larger ones
// from its end on for those that share them with pods.
func nodeRanges(clusters []Cluster, block netip.Prefix) ([]netip.Prefix, error) {
	free := 1 << (flatBits - blockBits) // large ones
	ranges := make([]netip.Prefix, len(clusters))
	for i, c := range clusters {
		ranges[i] = subnet(block, rangeBits, i+1)
		if c.Network == Flat && free > 0 {
			free--
			ranges[i] = subnet(block, flatBits, free)
		}
	}
	if len(clusters) >= free<<(rangeBits-flatBits) {
		return nil, fmt.Errorf("%w: %d clusters are too many with network %s", ErrInvalid, len(clusters), Flat)
	}
	return ranges, nil
}

// placePods says where the pods of a cluster's nodes have their addresses.
func (c *ClusterPlan) placePods() error {
	c.Pods = c.PodCIDR
	switch c.Network {
	case Pools:
		var err error
		if c.Pods, err = c.pool(); err != nil {
			return err
		}
	case Flat:
		c.Pods = c.NodeRange
	}
	for j := range c.Nodes {
		var err error
		if c.Nodes[j].Pods, err = c.podsOf(j); err != nil {
			return err
		}
	}
	return nil
}

// podsOf are the ranges that node number j begins with.
func (c *ClusterPlan) podsOf(j int) ([]netip.Prefix, error) {
	podCIDR := c.Nodes[j].PodCIDR
	switch c.Network {
	case Blocks:
		block, err := c.nextBlock(j)
		return []netip.Prefix{block}, err
	case Pools:
		return []netip.Prefix{subnet(c.Pods, podCIDR.Bits(), j)}, nil
	case Flat:
		return c.parts(j)
	}
	return []netip.Prefix{podCIDR}, nil
}

// nextBlock is the block that node number j gets after those it has: out of the podCIDR of the next node or, if there is none, out of the
// end of the cluster's range.
func (c *ClusterPlan) nextBlock(j int) (netip.Prefix, error) {
	own := c.Nodes[j].PodCIDR
	lender := c.Nodes[(j+1)%len(c.Nodes)].PodCIDR
	if len(c.Nodes) == 1 {
		lender = subnet(c.PodCIDR, own.Bits(), 1<<(own.Bits()-c.PodCIDR.Bits())-1)
	}
	has := len(c.Nodes[j].Pods)
	if lender.Bits() > blockSize || has >= 1<<(blockSize-lender.Bits()) {
		return lender, fmt.Errorf("%w: cluster %s: pod range %s has no further block for node %s, which has %d", ErrInvalid, c.Name, c.PodCIDR, c.Nodes[j].Name, has)
	}
	return subnet(lender, blockSize, has), nil
}

// pool is a range of its own for pods, a function of the cluster's ranges: clusters with equal ones have equal pools.
func (c *ClusterPlan) pool() (netip.Prefix, error) {
	near := c.PodCIDR.Addr().As4()
	for i := range 256 {
		at := netip.AddrFrom4([4]byte{10, near[1] ^ 64 + byte(i), near[2], near[3]})
		pool := netip.PrefixFrom(at, max(c.PodCIDR.Bits(), poolBits)).Masked()
		if !overlapsAny(pool, []netip.Prefix{c.PodCIDR, c.ServiceCIDR}) {
			return pool, nil
		}
	}
	return netip.Prefix{}, fmt.Errorf("%w: cluster %s: pods %s leave no room for a pool in 10.0.0.0/8: use a /16", ErrInvalid, c.Name, c.PodCIDR)
}

// parts of the nodes' range are for the pods of node number j: every so many of them, so that no node has a range in one piece.
func (c *ClusterPlan) parts(j int) ([]netip.Prefix, error) {
	all := 1<<(prefixBits-flatBits) - firstPods
	each := min(mostParts, all/len(c.Nodes))
	if each == 0 {
		return nil, fmt.Errorf("%w: cluster %s: %d nodes are too many with network %s: at most %d", ErrInvalid, c.Name, len(c.Nodes), Flat, all)
	}
	var parts []netip.Prefix
	for i := range each {
		parts = append(parts, subnet(c.NodeRange, prefixBits, firstPods+i*len(c.Nodes)+j))
	}
	return parts, nil
}

// maxPods is how many pods a node takes unless the user says it: Kubernetes' default, or fewer where addresses are few. Of each range the
// first and the last are nobody's, and one is the node's.
func (c ClusterPlan) maxPods(n NodePlan) int32 {
	const most = 110
	if c.Network.followsPodCIDR() {
		return most
	}
	room := 0
	for _, p := range n.Pods {
		room += 1<<(32-p.Bits()) - 3
	}
	return int32(min(most, room))
}

func (c Cluster) checkNetwork() error {
	if c.Network != "" && !slices.Contains(Networks(), c.Network) {
		return fmt.Errorf("%w: cluster %s: there is no network %q, only %v", ErrInvalid, c.Name, c.Network, Networks())
	}
	return nil
}
