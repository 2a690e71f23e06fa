package network

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Two tenants may declare the same network, and WireGuard selects a peer by the destination. The provider therefore
// gives each network an alias. The twin's node rewrites the destination to it, and home's gateway rewrites it back.

const (
	// maxNetworkAddresses limits the IPv4 addresses in one tenant's networks, so that it cannot exhaust the alias pool.
	maxNetworkAddresses = 2 << 24
	maxExceptions       = 128 // the API's limit on NetworkAlias.Except
)

// HomeNetworks returns the sorted CIDRs of borrow.networks that can be announced, and why the others cannot. own are
// this cluster's pod and Service CIDRs. A CIDR inside another is left out.
func HomeNetworks(declared []v1alpha1.HomeNetwork, own []netip.Prefix) (cidrs []netip.Prefix, problems []string) {
	for _, n := range declared {
		cidr, err := netip.ParsePrefix(n.CIDR)
		if err == nil {
			err = address.Check([]netip.Prefix{cidr})
		}

		switch i := slices.IndexFunc(own, func(o netip.Prefix) bool { return contains(o, cidr) }); {
		case err != nil:
			problems = append(problems, fmt.Sprintf("network %s: declare a smaller CIDR of unicast addresses",
				strings.TrimSuffix(err.Error(), ": "+address.ErrInvalidCIDR.Error())))
		case i >= 0:
			problems = append(problems, fmt.Sprintf("network %s is in %s, which has this cluster's pods or Services: "+
				"remove it, and use a Service", cidr, own[i]))
		default:
			cidrs = append(cidrs, cidr)
		}
	}

	slices.SortFunc(cidrs, netip.Prefix.Compare)
	var outermost []netip.Prefix
	for _, cidr := range cidrs {
		if !slices.ContainsFunc(outermost, cidr.Overlaps) {
			outermost = append(outermost, cidr)
		}
	}
	return outermost, problems
}

func contains(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}

// PodAndServiceCIDRs returns the CIDRs that have this cluster's pods and Services. In a flat network, those include the
// subnets of the nodes, but not the room for growth in the node CIDRs, where other machines may be.
func (s ClusterNetworkInfo) PodAndServiceCIDRs(own LocalCIDRs) []netip.Prefix {
	blocks := s.podBlocks()
	occupied := slices.Concat(blocks, nodeSubnets(s.nodeAddrs()))

	var flat []netip.Prefix
	for _, cidr := range own.Nodes {
		if len(own.Pods) == 0 || overlaps(cidr, blocks) {
			flat = append(flat, address.Intersect(occupied, cidr)...)
		}
	}

	flat = address.Condense(flat, 32, 128, address.MaxCIDRs)
	return address.Merge(slices.Concat(own.Pods, own.Services, own.API, s.Pods, flat))
}

// OverlappingCIDRs returns, as text, those of cidrs that overlap one of others.
func OverlappingCIDRs(cidrs []netip.Prefix, others ...netip.Prefix) (out []string) {
	for _, cidr := range cidrs {
		if slices.ContainsFunc(others, cidr.Overlaps) {
			out = append(out, cidr.String())
		}
	}
	return out
}

// NetworkAliases answers the networks that the tenant of p announces. own are the CIDRs that twins keep reaching in this
// cluster, and used are those that no alias may overlap. By default, aliases come only from the last of the default
// pools, so that they take no space from the CIDRs of clusters.
func NetworkAliases(p *v1alpha1.Peering, own, used, pools []netip.Prefix) (out []v1alpha1.NetworkAlias) {
	if p.Spec.Share == nil || p.Spec.Tunnel.Remote == nil {
		return nil
	}

	request := address.Request{Peer: p.Spec.ClusterID + "/networks", Previous: TenantNetworks(p), Own: own, Used: used, Pools: pools}
	if pools == nil {
		request.Pools = address.DefaultPools()[1:]
	}

	announced := Prefixes(p.Spec.Tunnel.Remote.Networks)
	addresses := 0.0
	var accepted []netip.Prefix
	for _, cidr := range announced {
		size := 0.0
		if cidr.Addr().Is4() {
			size = math.Exp2(float64(32 - cidr.Bits()))
		}

		if address.Check(append(slices.Clip(accepted), cidr)) == nil && addresses+size <= maxNetworkAddresses &&
			len(OverlappingCIDRs(own, cidr)) <= maxExceptions {
			accepted = append(accepted, cidr)
			addresses = addresses + size
			request.Ranges = append(request.Ranges, address.PeerCIDR{Prefix: cidr, AlwaysAlias: true})
		}
	}

	aliases, _ := address.Allocate(request) // a CIDR without an alias is answered as refused
	for _, cidr := range announced {
		answer := v1alpha1.NetworkAlias{Range: cidr.String()}
		if i := slices.IndexFunc(aliases, func(a address.Alias) bool { return a.Range == cidr }); i >= 0 {
			answer.As = aliases[i].As.String()
			answer.Except = OverlappingCIDRs(own, cidr)
		}
		out = append(out, answer)
	}

	return out
}

// TenantNetworks returns this cluster's aliases for the networks of the tenant of p.
func TenantNetworks(p *v1alpha1.Peering) []address.Alias {
	if p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return nil
	}
	return ParseNetworkAliases(p.Status.Tunnel.Local.NetworkAliases)
}

// OwnNetworks returns the peer's aliases for the networks that this cluster announces to it.
func OwnNetworks(p *v1alpha1.Peering) []address.Alias {
	if !HasTunnel(&p.Spec) || p.Spec.Tunnel.Remote == nil || p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return nil
	}
	return slices.DeleteFunc(ParseNetworkAliases(p.Spec.Tunnel.Remote.NetworkAliases), func(a address.Alias) bool {
		return !slices.Contains(p.Status.Tunnel.Local.Networks, a.Range.String())
	})
}

// ParseNetworkAliases skips refused and invalid entries, and aliases that overlap an earlier one.
func ParseNetworkAliases(list []v1alpha1.NetworkAlias) (out []address.Alias) {
	var taken []netip.Prefix
	for _, a := range list {
		if alias, err := parseAlias(v1alpha1.Alias{Range: a.Range, As: a.As}); err == nil && address.Check(append(taken, alias.As)) == nil {
			out = append(out, alias)
			taken = append(taken, alias.As)
		}
	}
	return validAliases(out)
}

// HomeZones returns the zones of borrow.dnsZones that can be announced, and why the others cannot. clusterDomains are
// never forwarded.
func HomeZones(declared []string, clusterDomains ...string) (zones, problems []string) {
	for _, zone := range declared {
		switch i := slices.IndexFunc(clusterDomains, func(d string) bool { return zone == d || strings.HasSuffix(zone, "."+d) }); {
		case len(validation.IsDNS1123Subdomain(zone)) > 0:
			problems = append(problems, fmt.Sprintf("DNS zone %.80q is not a DNS name in lower case: use one like corp.internal", zone))
		case i >= 0:
			problems = append(problems, fmt.Sprintf("DNS zone %s is in the cluster domain %s: remove it, and label the namespaces "+
				"whose Services twins need %s=%s", zone, clusterDomains[i], v1alpha1.LabelOffload, v1alpha1.OffloadServices))
		case !slices.Contains(zones, zone):
			zones = append(zones, zone)
		}
	}

	return zones, problems
}

// checkNetworks rejects what the API server would reject in the networks and DNS zones of spec.tunnel.remote. Entries
// that cannot be used are ignored later, so that they do not stop the tunnel.
func checkNetworks(n *v1alpha1.ClusterNetwork) error {
	const maxCIDRLength = len("ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255/128")
	cidrs := slices.Clone(n.Networks)
	tooMany := max(len(n.Networks), len(n.NetworkAliases)) > v1alpha1.MaxHomeNetworks
	for _, a := range n.NetworkAliases {
		cidrs = append(append(cidrs, a.Range, a.As), a.Except...)
		tooMany = tooMany || len(a.Except) > maxExceptions
	}

	if tooMany || slices.ContainsFunc(cidrs, func(cidr string) bool { return len(cidr) > maxCIDRLength }) {
		return fmt.Errorf("more than %d networks, or an invalid one", v1alpha1.MaxHomeNetworks)
	}
	if len(n.NetworkNamespaces) > v1alpha1.MaxExchangedNamespaces ||
		slices.ContainsFunc(n.NetworkNamespaces, func(name string) bool { return len(name) > validation.DNS1123LabelMaxLength }) {
		return fmt.Errorf("more than %d namespaces for its networks, or an invalid one", v1alpha1.MaxExchangedNamespaces)
	}
	if max(len(n.DNSZones), len(n.SeenDNSZones)) > v1alpha1.MaxDNSZones || slices.ContainsFunc(slices.Concat(n.DNSZones, n.SeenDNSZones),
		func(zone string) bool { return len(zone) > validation.DNS1123SubdomainMaxLength }) {
		return fmt.Errorf("more than %d DNS zones, or an invalid one", v1alpha1.MaxDNSZones)
	}

	return nil
}
