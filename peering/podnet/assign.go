package podnet

import (
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// Source identifies where the pod CIDRs of the nodes come from.
type Source string

// The sources in order of preference. The first needs no data beyond what agents already watch.
const (
	PodCIDRs Source = "PodCIDRs" // spec.podCIDRs of each Node
	Calico   Source = "Calico"   // a BlockAffinity for each block
	Cilium   Source = "Cilium"   // a CiliumNode for each node
	OVN      Source = "OVN"      // an annotation of each Node
	Pods     Source = "Pods"     // only the IPs of the pods
)

func sources() []Source { return []Source{PodCIDRs, Calico, Cilium, OVN} }

// NodeAddrs pairs a node name with the IPs of one of its pods, or of the node itself.
type NodeAddrs struct {
	Node  string
	Addrs []netip.Addr
}

// Input is the read-only input of AssignCIDRs.
type Input struct {
	Declared map[Source]map[string][]netip.Prefix // CIDRs by source and node name
	Seats    []NodeAddrs                          // pod IPs, excluding hostNetwork pods; for a duplicate IP the last entry wins
	Own      []NodeAddrs                          // the nodes' own IPs
	Before   Source                               // the previously selected source; may be empty
}

// Network holds the pod CIDRs of each node.
type Network struct {
	Source Source
	Nodes  map[string][]netip.Prefix // by node name; the CIDRs do not overlap
	Plain  bool                      // Nodes equals the spec.podCIDRs of every node
}

// EffectiveSource returns the source to report to agents. It is Pods instead of PodCIDRs if any pod is outside its
// node's spec.podCIDRs.
func (n Network) EffectiveSource() Source {
	if n.Source == PodCIDRs && !n.Plain {
		return Pods
	}
	return n.Source
}

// Clouds assign addresses to nodes in blocks of these prefix lengths. With source Pods, a node gets a whole block
// unless another node has an address in it.
const (
	blockBits4 = 28
	blockBits6 = 80
)

// AssignCIDRs selects a source and computes the pod CIDRs of each node. Actual pod IPs override declared CIDRs: an IP
// outside its node's CIDRs is still assigned to that node.
func AssignCIDRs(in Input) Network {
	nodeByIP := map[netip.Addr]string{}
	for _, entry := range in.Seats {
		for _, a := range entry.Addrs {
			nodeByIP[a] = entry.Node
		}
	}

	source, declaredCIDRs := selectSource(in, nodeByIP)
	cidrs := map[string][]netip.Prefix{}
	index := newNodeIndex(declaredCIDRs)
	for node, nodeCIDRs := range declaredCIDRs {
		cidrs[node] = slices.Clone(nodeCIDRs)
	}

	misplaced := map[netip.Addr]string{} // IPs outside the declared CIDRs of their node
	for a, node := range nodeByIP {
		owner := index.find(a)
		if owner == node {
			continue
		}
		misplaced[a] = node
		if owner != "" {
			cidrs[owner] = excludeAddr(cidrs[owner], a)
		}
	}

	cidrFor := func(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }
	if source == Pods {
		cidrFor = blockFunc(slices.Concat(in.Seats, in.Own))
	}

	for a, node := range misplaced {
		cidrs[node] = append(cidrs[node], cidrFor(a))
	}

	for node := range cidrs {
		cidrs[node] = address.Merge(cidrs[node])
	}
	return Network{Source: source, Nodes: cidrs}
}

// selectSource returns the source that matches the most pod IPs, provided that it matches more than half. Otherwise it
// returns Pods.
func selectSource(in Input, nodeByIP map[netip.Addr]string) (Source, map[string][]netip.Prefix) {
	best := Pods
	bestMatches := 0
	total := len(nodeByIP)
	for _, source := range sources() {
		declared := in.Declared[source]
		if len(declared) == 0 {
			continue
		}

		index := newNodeIndex(declared)
		matches := 0
		for a, node := range nodeByIP {
			if index.find(a) == node {
				matches++
			}
		}

		fits := 2*matches > total || total == 0
		winsTie := matches == bestMatches && source == in.Before
		if fits && (best == Pods || matches > bestMatches || winsTie) {
			best = source
			bestMatches = matches
		}
	}

	return best, in.Declared[best]
}

// excludeAddr returns cidrs with one address removed.
func excludeAddr(cidrs []netip.Prefix, a netip.Addr) []netip.Prefix {
	i := slices.IndexFunc(cidrs, func(p netip.Prefix) bool { return p.Contains(a) })
	if i < 0 {
		return cidrs
	}
	return slices.Concat(cidrs[:i], splitAround(cidrs[i], a), cidrs[i+1:])
}

// splitAround returns the CIDRs that cover all of r except a.
func splitAround(r netip.Prefix, a netip.Addr) []netip.Prefix {
	var out []netip.Prefix
	for bits := r.Bits() + 1; bits <= a.BitLen(); bits++ {
		half := netip.PrefixFrom(a, bits).Masked()
		bytes := half.Addr().AsSlice()
		bytes[(bits-1)/8] ^= 0x80 >> ((bits - 1) % 8)
		other, _ := netip.AddrFromSlice(bytes)
		out = append(out, netip.PrefixFrom(other, bits))
	}
	return out
}

// blockFunc returns a function that maps an address to its block, or to the address alone if several nodes share the
// block.
func blockFunc(entries []NodeAddrs) func(netip.Addr) netip.Prefix {
	blockOf := func(a netip.Addr) netip.Prefix {
		bits := blockBits4
		if a.Is6() {
			bits = blockBits6
		}
		return netip.PrefixFrom(a, bits).Masked()
	}

	shared := map[netip.Prefix]bool{}
	nodeByBlock := map[netip.Prefix]string{}
	for _, entry := range entries {
		for _, a := range entry.Addrs {
			block := blockOf(a)
			if other, taken := nodeByBlock[block]; taken && other != entry.Node {
				shared[block] = true
			}
			nodeByBlock[block] = entry.Node
		}
	}

	return func(a netip.Addr) netip.Prefix {
		if block := blockOf(a); !shared[block] {
			return block
		}
		return netip.PrefixFrom(a, a.BitLen())
	}
}

// nodeIndex maps addresses to nodes by longest prefix match. A lookup takes one step per distinct prefix length.
type nodeIndex struct {
	nodes         map[netip.Prefix]string
	prefixLengths []int // longest first
}

func newNodeIndex(declared map[string][]netip.Prefix) nodeIndex {
	o := nodeIndex{nodes: map[netip.Prefix]string{}}
	for node, nodeCIDRs := range declared {
		for _, p := range nodeCIDRs {
			o.nodes[p] = node
			if !slices.Contains(o.prefixLengths, p.Bits()) {
				o.prefixLengths = append(o.prefixLengths, p.Bits())
			}
		}
	}

	slices.SortFunc(o.prefixLengths, func(a, b int) int { return b - a })
	return o
}

// find returns the node that owns an address, or "".
func (o nodeIndex) find(a netip.Addr) string {
	for _, bits := range o.prefixLengths {
		if bits > a.BitLen() {
			continue
		}
		if node, ok := o.nodes[netip.PrefixFrom(a, bits).Masked()]; ok {
			return node
		}
	}
	return ""
}
