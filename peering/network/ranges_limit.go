package network

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// mergeToLimit merges neighboring CIDRs until peers accept their number. It returns the previous CIDRs that it replaced.
func (p *rangePlanner) mergeToLimit() []netip.Prefix {
	for len(p.kinds)+len(p.api) > address.MaxCIDRs {
		merged := p.cheapestMerge()
		if !merged.IsValid() {
			break // the peer refuses the CIDRs, and reports that
		}

		maps.DeleteFunc(p.kinds, func(cidr netip.Prefix, _ v1alpha1.RangeKind) bool { return cidr.Overlaps(merged) })
		p.kinds[merged] = v1alpha1.RangeNodes
	}

	return slices.DeleteFunc(slices.Clone(p.kept), func(cidr netip.Prefix) bool { return p.kinds[cidr] != "" })
}

// cheapestMerge returns the CIDR around two neighbors that does the least harm. It is invalid if there is none.
func (p *rangePlanner) cheapestMerge() (best netip.Prefix) {
	intact := slices.DeleteFunc(slices.Clone(p.kept), func(cidr netip.Prefix) bool { return p.kinds[cidr] == "" })
	twins := slices.DeleteFunc(singles(p.info.Twins), func(ip netip.Prefix) bool { return !overlaps(ip, intact) })

	var bestCost []int
	cidrs := p.cidrs()
	for i := 1; i < len(cidrs); i++ {
		if cidrs[i-1].Addr().Is4() != cidrs[i].Addr().Is4() {
			continue
		}

		merged := address.Cover(cidrs[i-1 : i+1])
		if overlaps(merged, p.api) || address.Check([]netip.Prefix{merged}) != nil {
			continue
		}

		cost := []int{ // the worst harm first
			len(address.Intersect(p.foreign, merged)),
			max(0, address.Supernet(cidrs[i]).Bits()-merged.Bits()), // a huge CIDR may get no alias
			len(address.Intersect(twins, merged)),
			len(address.Intersect(intact, merged)),
		}
		if bestCost == nil || slices.Compare(cost, bestCost) < 0 {
			best = merged
			bestCost = cost
		}
	}
	return best
}
