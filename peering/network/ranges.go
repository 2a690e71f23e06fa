package network

import (
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// maxNarrowCIDRs is the number of CIDRs in one supernet beyond which new ones leave room for growth. Each narrow CIDR
	// fragments the supernet, and so costs several more when the cluster grows around it.
	maxNarrowCIDRs = 4

	// A larger IPPool is announced in parts of these prefix lengths, so that its aliases fit into the peer's pools.
	minPoolBits4 = 12
	minPoolBits6 = 48
)

// Ranges computes this cluster's CIDRs. Apart from the Service CIDRs they do not overlap.
//
// A peer keeps an alias for as long as its CIDR is announced. So a previous CIDR stays unchanged while a node or pod has
// an address in it, and growth only adds CIDRs. The exceptions are a change of s.Pods, and LocalCIDRs.Merged.
//
// A CIDR that leaves room for growth next to other networks may contain foreign addresses. It counts as a node CIDR,
// which peers never route without translation.
func (s ClusterNetworkInfo) Ranges() LocalCIDRs {
	out := LocalCIDRs{Services: s.Services, API: singles(s.API)}
	p := newRangePlanner(s)
	p.keepPrevious()
	p.addConfigured()
	p.addDetected()
	out.Merged = p.mergeToLimit()

	for _, cidr := range p.cidrs() {
		if p.kinds[cidr] == v1alpha1.RangePods {
			out.Pods = append(out.Pods, cidr)
		} else {
			out.Nodes = append(out.Nodes, cidr)
		}
	}

	out.Outside = s.externalEndpoints(out)
	return out
}

// rangePlanner is the state of one call of Ranges.
type rangePlanner struct {
	info        ClusterNetworkInfo
	api         []netip.Prefix
	nodeIPs     []netip.Prefix
	nodeSubnets []netip.Prefix
	configured  []netip.Prefix
	blocks      []netip.Prefix // the nodes' pod CIDRs; empty if any are configured
	foreign     []netip.Prefix // CIDRs into which no new CIDR is widened

	kinds map[netip.Prefix]v1alpha1.RangeKind // the result so far
	kept  []netip.Prefix                      // the previous CIDRs in kinds
}

func newRangePlanner(s ClusterNetworkInfo) *rangePlanner {
	addrs := s.nodeAddrs()
	p := &rangePlanner{
		info: s, api: singles(s.API), nodeIPs: singles(addrs), nodeSubnets: nodeSubnets(addrs),
		configured: address.Merge(usable(s.Pods)), kinds: map[netip.Prefix]v1alpha1.RangeKind{},
	}

	p.foreign = slices.Concat(s.Services, p.api, s.Aliases)
	if s.Pods == nil {
		p.blocks = s.podBlocks()
	}
	return p
}

func (p *rangePlanner) cidrs() []netip.Prefix {
	return slices.SortedFunc(maps.Keys(p.kinds), netip.Prefix.Compare)
}

// keepPrevious keeps the previous CIDRs that are in use. Of two that overlap, the first wins.
func (p *rangePlanner) keepPrevious() {
	inUse := slices.Concat(p.nodeIPs, p.blocks, p.configured, singles(p.info.Twins))
	var gateways []netip.Addr
	for _, n := range p.info.GatewayNodes() {
		gateways = append(gateways, nodeAddresses(n, corev1.NodeInternalIP)...)
	}

	for _, r := range p.info.Previous {
		cidr, err := netip.ParsePrefix(r.CIDR)
		switch {
		case err != nil, r.StandsFor != "", overlaps(cidr, p.api), overlaps(cidr, p.kept), p.isOverridden(cidr, r.Kind):
		case overlaps(cidr, inUse):
			p.kept = append(p.kept, cidr)
			p.kinds[cidr] = r.Kind
			if slices.ContainsFunc(gateways, cidr.Contains) { // an untranslated route to a gateway would loop
				p.kinds[cidr] = v1alpha1.RangeNodes
			}
		case cidr.IsSingleIP() && slices.Contains(p.info.Outside, cidr.Addr()): // an external endpoint keeps its alias too
			p.foreign = append(p.foreign, cidr)
		}
	}
}

// isOverridden reports whether the configured pod CIDRs replace a previous CIDR.
func (p *rangePlanner) isOverridden(cidr netip.Prefix, kind v1alpha1.RangeKind) bool {
	if p.info.Pods == nil || slices.Contains(p.configured, cidr) {
		return false
	}

	isGuess := cidr == address.Supernet(cidr)
	return kind == v1alpha1.RangePods || slices.ContainsFunc(p.configured, func(configured netip.Prefix) bool {
		return address.Contains(configured, cidr) || (isGuess && configured.Overlaps(cidr))
	})
}

func (p *rangePlanner) addConfigured() {
	for _, cidr := range p.configured {
		kind := v1alpha1.RangePods
		if overlaps(cidr, p.nodeSubnets) {
			kind = v1alpha1.RangeNodes
			cidr = nodeSubnet(cidr)
		}

		for _, part := range p.uncovered(cidr) {
			p.kinds[part] = kind
		}
	}
}

func (p *rangePlanner) addDetected() {
	for _, pool := range usable(p.info.IPPools) {
		p.addPool(pool)
	}
	for _, blocks := range bySupernet(p.uncovered(p.blocks...)) {
		p.addBlocks(blocks)
	}
	for _, ips := range bySupernet(p.uncovered(p.nodeIPs...)) {
		p.addNodes(ips)
	}
}

// addPool covers the blocks in an IPPool. It ignores a pool that also has nodes, as Calico's default often does.
func (p *rangePlanner) addPool(pool netip.Prefix) {
	if overlaps(pool, p.nodeIPs) {
		return
	}

	bits := minPoolBits4
	if pool.Addr().Is6() {
		bits = minPoolBits6
	}
	p.add(p.uncovered(address.Intersect(p.blocks, pool)...), max(bits, pool.Bits()), v1alpha1.RangePods)
}

// addBlocks covers the new pod CIDRs of nodes in one supernet. The API does not expose the cluster CIDR, so it is
// assumed to be the supernet, unless that has other networks.
func (p *rangePlanner) addBlocks(blocks []netip.Prefix) {
	supernet := address.Supernet(blocks[0])
	others := slices.Concat(p.nodeSubnets, p.foreign)
	isFlat := p.info.Scattered && overlaps(supernet, p.nodeIPs)
	cover := address.Cover(blocks)

	switch {
	case isFlat, overlaps(supernet, p.cidrs()):
		p.add(blocks, supernet.Bits(), v1alpha1.RangeNodes)
	case !overlaps(supernet, others):
		p.add(blocks, supernet.Bits(), v1alpha1.RangePods)
	case !overlaps(cover, others):
		p.add(blocks, cover.Bits(), v1alpha1.RangePods)
	case len(blocks) <= maxNarrowCIDRs && !address.Overlapping(blocks, p.nodeSubnets):
		for _, block := range blocks {
			p.kinds[block] = v1alpha1.RangePods
		}
	default:
		p.add(blocks, supernet.Bits(), v1alpha1.RangeNodes)
	}
}

// addNodes covers the new node addresses in one supernet.
func (p *rangePlanner) addNodes(ips []netip.Prefix) {
	supernet := address.Supernet(ips[0])
	subnets := map[netip.Prefix]bool{}
	for _, ip := range ips {
		subnets[nodeSubnet(ip)] = true
	}

	bits := nodeSubnet(ips[0]).Bits()
	if len(subnets)+len(address.Intersect(p.cidrs(), supernet)) > maxNarrowCIDRs {
		bits = supernet.Bits()
	}
	p.add(ips, bits, v1alpha1.RangeNodes)
}

// add covers each of needed, a result of uncovered, with the widest free CIDR whose prefix has at least minBits.
func (p *rangePlanner) add(needed []netip.Prefix, minBits int, kind v1alpha1.RangeKind) {
	taken := p.cidrs()
	for _, cidr := range needed {
		if overlaps(cidr, taken) {
			continue // the CIDR that was added for a neighbor contains this one
		}

		// No choice avoids a foreign CIDR in which this cluster really has addresses.
		obstacles := slices.Concat(taken, slices.DeleteFunc(slices.Clone(p.foreign), cidr.Overlaps))
		wide := address.Widest(cidr, minBits, obstacles)
		p.kinds[wide] = kind
		taken = append(taken, wide)
	}
}

// uncovered returns the sorted parts of cidrs that are not in the result yet.
func (p *rangePlanner) uncovered(cidrs ...netip.Prefix) []netip.Prefix {
	return address.Subtract(address.Merge(cidrs), slices.Concat(p.cidrs(), p.api))
}

// bySupernet groups sorted CIDRs that do not overlap.
func bySupernet(cidrs []netip.Prefix) (groups [][]netip.Prefix) {
	for i, cidr := range cidrs {
		if i == 0 || address.Supernet(cidr) != address.Supernet(cidrs[i-1]) {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], cidr)
	}
	return groups
}

func nodeSubnet(cidr netip.Prefix) netip.Prefix {
	if cidr.Addr().Is6() {
		return address.Widen(cidr, NodeBits6)
	}
	return address.Widen(cidr, NodeBits4)
}

func nodeSubnets(addrs []netip.Addr) []netip.Prefix {
	return address.Merge(EnclosingCIDRs(addrs, NodeBits4, NodeBits6))
}

func overlaps(cidr netip.Prefix, others []netip.Prefix) bool {
	return slices.ContainsFunc(others, cidr.Overlaps)
}

func singles(addrs []netip.Addr) (out []netip.Prefix) {
	for _, a := range addrs {
		out = append(out, Single(a))
	}
	return out
}
