package view

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// homeNetworks returns the part of a consumer's borrow.networks that the peer has accepted.
func homeNetworks(p *v1alpha1.Peering) Networks {
	aliases := network.OwnNetworks(p)
	if p.Spec.Borrow == nil || len(aliases) == 0 {
		return Networks{}
	}

	out := Networks{Aliases: aliases, Excluded: network.Prefixes(p.Status.Tunnel.ExcludedCIDRs)}
	for _, n := range p.Spec.Borrow.Networks {
		cidr, err := netip.ParsePrefix(n.CIDR)
		// Skip a declared CIDR unless an accepted one contains it. A CIDR that the controller has refused or not seen yet may
		// overlap an accepted one and be wider.
		if err != nil || !slices.ContainsFunc(aliases, func(a address.Alias) bool { return a.Range.Bits() <= cidr.Bits() && a.Range.Overlaps(cidr) }) {
			continue
		}

		for _, port := range n.Ports {
			out.Allowed = append(out.Allowed, NetworkPorts{CIDR: cidr.Masked(), Protocol: protocols()[cmp.Or(port.Protocol, corev1.ProtocolTCP)],
				First: uint16(port.Port), Last: uint16(max(port.Port, port.EndPort))})
		}
	}

	return out
}

// setTenantNetworks adds the networks and DNS zones that a provider has accepted from the tenant of p.
func (peer *Peer) setTenantNetworks(p *v1alpha1.Peering, in input) {
	local := p.Status.Tunnel.Local
	for _, alias := range network.TenantNetworks(p) {
		i := slices.IndexFunc(local.NetworkAliases, func(a v1alpha1.NetworkAlias) bool { return a.As == alias.As.String() })
		if i >= 0 {
			peer.TenantNetworks = append(peer.TenantNetworks, TenantNetwork{alias, network.Prefixes(local.NetworkAliases[i].Except)})
		}
	}

	if api, err := netip.ParseAddrPort(network.APIAddress(&p.Spec)); err == nil && len(local.SeenDNSZones) > 0 {
		peer.TenantZones = local.SeenDNSZones
		peer.TenantDNS = api.Addr()
	}
	if len(peer.TenantNetworks)+len(peer.TenantZones) == 0 {
		return
	}

	byIP := podsByIP(in.pods)
	for _, addr := range peer.Twins {
		if byIP[addr].Labels[v1alpha1.LabelNamespaceClosed] == "" {
			peer.OpenTwins = append(peer.OpenTwins, addr)
		}
	}

	if open := networkNamespaces(p); len(open) > 0 {
		for addr, pod := range podsByIP(slices.Concat(in.pods, in.localPods)) {
			if slices.Contains(open, pod.Namespace) && pod.Labels[v1alpha1.LabelOrigin] == "" {
				peer.OpenTwins = append(peer.OpenTwins, addr)
			}
		}
		slices.SortFunc(peer.OpenTwins, netip.Addr.Compare)
	}
}

// networkNamespaces returns the namespaces of a provider that both clusters allow to use the tenant's networks.
func networkNamespaces(p *v1alpha1.Peering) []string {
	if p.Spec.Share == nil || p.Spec.Services == nil || p.Spec.Tunnel == nil || p.Spec.Tunnel.Remote == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.Spec.Services.NetworkNamespaces), func(name string) bool {
		return !slices.Contains(p.Spec.Tunnel.Remote.NetworkNamespaces, name)
	})
}

// nodeIPs returns the sorted addresses of the real nodes.
func nodeIPs(nodes []*corev1.Node) (out []netip.Addr) {
	for _, n := range nodes {
		for _, a := range n.Status.Addresses {
			if addr, err := netip.ParseAddr(a.Address); err == nil && n.Labels[v1alpha1.LabelPeer] == "" {
				out = append(out, addr.Unmap())
			}
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}
