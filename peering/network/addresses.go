package network

import (
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// PeerAliases returns the aliases of the peer's CIDRs, including identity aliases, sorted by CIDR. A CIDR without an
// entry in spec.tunnel.aliases, even briefly during an edit, may overlap a local network and must not be routed.
func PeerAliases(spec *v1alpha1.PeeringSpec) []address.Alias {
	if !HasTunnel(spec) || spec.Tunnel.Remote == nil {
		return nil
	}
	return validAliases(slices.DeleteFunc(ParseAliases(spec.Tunnel.Aliases), func(a address.Alias) bool {
		return !slices.ContainsFunc(spec.Tunnel.Remote.Ranges, func(r v1alpha1.NetworkRange) bool { return r.CIDR == a.Range.String() })
	}))
}

// LocalAliases returns the peer's aliases for the local CIDRs that it has acknowledged, including identity aliases,
// sorted by CIDR. An unacknowledged CIDR may overlap one of the peer's and must not be used.
func LocalAliases(spec *v1alpha1.PeeringSpec) []address.Alias {
	if !HasTunnel(spec) || spec.Tunnel.Remote == nil {
		return nil
	}

	aliases := validAliases(ParseAliases(spec.Tunnel.Remote.Aliases))
	var out []address.Alias
	for _, r := range Prefixes(spec.Tunnel.Remote.SeenRanges) {
		alias := address.Alias{Range: r, As: r}
		if i := slices.IndexFunc(aliases, func(a address.Alias) bool { return a.Range == r }); i >= 0 {
			alias = aliases[i]
		}
		out = append(out, alias)
	}
	return validAliases(out)
}

// validAliases drops aliases whose size or IP family differs from their CIDR, so that they do not invalidate the
// others, and sorts the rest by CIDR.
func validAliases(list []address.Alias) []address.Alias {
	list = slices.DeleteFunc(list, func(a address.Alias) bool {
		return a.Range.Bits() != a.As.Bits() || a.Range.Addr().Is4() != a.As.Addr().Is4()
	})
	slices.SortFunc(list, func(a, b address.Alias) int { return a.Range.Compare(b.Range) })
	return list
}

// PeerAddressTable maps the peer's addresses to their local aliases. An address outside every aliased CIDR is not
// mapped, because it is unreachable and may belong to something else here. With tunnel mode Off no address is mapped.
// With mode External, addresses map to themselves unless they are in local, the CIDRs of this cluster's pods and
// Services. A nil table means no translation.
func PeerAddressTable(spec *v1alpha1.PeeringSpec, local ...netip.Prefix) *address.Table {
	switch {
	case External(spec) && len(local) == 0:
		return nil
	case External(spec):
		return address.Identity(local)
	}

	aliases := PeerAliases(spec)
	if len(aliases) == 0 {
		return &address.Table{}
	}

	isSubnet := func(cidr netip.Prefix) bool { return cidr == nodeSubnet(Single(cidr.Addr())) }
	return tableOf(aliases).WithNeighbors(slices.DeleteFunc(cidrsOfKind(spec.Tunnel.Remote, v1alpha1.RangeNodes), isSubnet))
}

// PodCIDRs returns the CIDRs of a cluster that may have its pods. In a flat network, those are node CIDRs.
func PodCIDRs(n *v1alpha1.ClusterNetwork) []netip.Prefix {
	pods := cidrsOfKind(n, v1alpha1.RangePods)
	return slices.Concat(pods, address.WithPods(cidrsOfKind(n, v1alpha1.RangeNodes), pods))
}

// PodAliases returns those of PeerAliases that may have the peer's pods.
func PodAliases(spec *v1alpha1.PeeringSpec) []address.Alias {
	aliases := PeerAliases(spec)
	if len(aliases) == 0 {
		return nil
	}

	cidrs := PodCIDRs(spec.Tunnel.Remote)
	return slices.DeleteFunc(aliases, func(a address.Alias) bool { return !slices.Contains(cidrs, a.Range) })
}

// cidrsOfKind omits transit CIDRs, which belong to third clusters.
func cidrsOfKind(n *v1alpha1.ClusterNetwork, kind v1alpha1.RangeKind) []netip.Prefix {
	var cidrs []string
	for _, r := range n.Ranges {
		if r.Kind == kind && r.StandsFor == "" {
			cidrs = append(cidrs, r.CIDR)
		}
	}
	return Prefixes(cidrs)
}

// LocalAddressTable maps local addresses to their aliases in the peer, omitting CIDRs that the peer has not
// acknowledged. Without a Spillway tunnel it returns nil, which means no translation.
func LocalAddressTable(spec *v1alpha1.PeeringSpec) *address.Table {
	if !HasTunnel(spec) {
		return nil
	}
	return tableOf(LocalAliases(spec))
}

func tableOf(list []address.Alias) *address.Table {
	table, err := address.NewTable(list)
	if err != nil {
		return &address.Table{} // the TunnelUp condition reports the error
	}
	return table
}

// OwnPods returns the sorted CIDRs that contain only this cluster's pods, or nil while they are unknown.
func OwnPods(p *v1alpha1.Peering) []netip.Prefix {
	if p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return nil
	}

	var out []netip.Prefix
	for _, r := range p.Status.Tunnel.Local.Ranges {
		if cidr, err := netip.ParsePrefix(r.CIDR); err == nil && r.Kind == v1alpha1.RangePods {
			out = append(out, cidr.Masked())
		}
	}

	slices.SortFunc(out, netip.Prefix.Compare)
	return out
}

// OwnAPI returns the address at which the peer reaches the local API server. It is invalid while unknown.
func OwnAPI(p *v1alpha1.Peering, own *address.Table) netip.AddrPort {
	if own == nil || p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return netip.AddrPort{}
	}

	for _, r := range p.Status.Tunnel.Local.Ranges {
		cidr, err := netip.ParsePrefix(r.CIDR)
		if r.Kind != v1alpha1.RangeAPI || err != nil {
			continue
		}
		if alias, ok := own.Map(cidr.Addr()); ok {
			return netip.AddrPortFrom(alias, apiPort)
		}
	}

	return netip.AddrPort{}
}

// apiPort is the port of the Service default/kubernetes in every cluster.
const apiPort = 443

// APIAddress returns the address of the peer's API server in the tunnel, or "" while it is unknown.
func APIAddress(spec *v1alpha1.PeeringSpec) string {
	if !HasTunnel(spec) || spec.Tunnel.Remote == nil {
		return ""
	}

	table := PeerAddressTable(spec)
	for _, r := range spec.Tunnel.Remote.Ranges {
		p, err := netip.ParsePrefix(r.CIDR)
		if r.Kind != v1alpha1.RangeAPI || err != nil {
			continue
		}
		if alias, ok := table.Map(p.Addr()); ok {
			return netip.AddrPortFrom(alias, apiPort).String()
		}
	}

	return ""
}

// IsTunnelDown reports whether the TunnelUp condition is False, unless the reason is that only some pods are
// unreachable.
func IsTunnelDown(conditions []metav1.Condition) bool {
	up := meta.FindStatusCondition(conditions, v1alpha1.ConditionTunnelUp)
	return up != nil && up.Status == metav1.ConditionFalse && up.Reason != v1alpha1.ReasonPodsUnreached
}
