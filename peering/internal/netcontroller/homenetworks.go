package netcontroller

import (
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// announceNetworks adds a consumer's borrow.networks and borrow.dnsZones to local, the network that is announced to
// the peer. It records in status what the consumer's agents need to serve those networks and zones.
func (c *Controller) announceNetworks(p *v1alpha1.Peering, result *Result, status *v1alpha1.TunnelStatus, local *v1alpha1.ClusterNetwork) {
	status.ExcludedCIDRs = nil
	status.DNSUpstream = nil
	borrow := p.Spec.Borrow
	if borrow == nil || len(borrow.Networks)+len(borrow.DNSZones) == 0 {
		return
	}
	own := result.Cluster.PodAndServiceCIDRs(result.LocalCIDRs)
	cidrs, networkErrs := network.HomeNetworks(borrow.Networks, own)
	for _, cidr := range cidrs {
		local.Networks = append(local.Networks, cidr.String())
	}
	if p.Spec.Services != nil && len(cidrs) > 0 {
		local.NetworkNamespaces = p.Spec.Services.NetworkNamespaces
	}
	status.ExcludedCIDRs = network.OverlappingCIDRs(own, cidrs...)

	zones, zoneErrs := network.HomeZones(borrow.DNSZones, c.cfg.Network.DNS.Domain, clusterset.Domain)
	result.NetworkErrs = append(networkErrs, zoneErrs...)
	if len(zones) == 0 {
		return
	}
	if dns := c.TenantDNS(p, &v1alpha1.PeeringStatus{Tunnel: &v1alpha1.TunnelStatus{Local: local}}); dns != nil {
		local.DNSZones = zones
		status.DNSUpstream = dns.Upstream
	} else {
		result.NetworkErrs = append(result.NetworkErrs, "the agents of this cluster serve no DNS zones: "+
			"set the chart value network.dns.enabled to true, and network.dns.upstream if the cluster DNS is not kube-dns")
	}
}

// answerNetworks adds to local a provider's answer to the networks and DNS zones of its tenant.
func (c *Controller) answerNetworks(p *v1alpha1.Peering, result *Result, status *v1alpha1.PeeringStatus, local *v1alpha1.ClusterNetwork) {
	remote := p.Spec.Tunnel.Remote
	c.networks[p.Name] = nil
	if p.Spec.Share == nil || remote == nil {
		return
	}
	if status.Tenant != nil && status.Tenant.DNS != nil {
		local.SeenDNSZones, _ = network.HomeZones(remote.DNSZones, c.cfg.Network.DNS.Domain, clusterset.Domain)
	}
	if len(remote.Networks) == 0 {
		return
	}

	used := slices.Concat(result.LocalCIDRs.All(), result.Cluster.Reserved, result.Cluster.Routed, aliasCIDRs(result.aliases))
	for _, other := range c.cfg.Peerings() {
		if network.HasTunnel(&other.Spec) {
			used = slices.Concat(used, network.OwnAliases(other), aliasCIDRs(network.ParseAliases(other.Spec.Tunnel.Aliases)),
				aliasCIDRs(c.networkAliasesOf(other)))
			for _, s := range network.DesiredShortcuts(other, c.cfg.Peerings()) {
				used = append(used, s.Alias.As)
			}
		}
	}

	own := result.Cluster.PodAndServiceCIDRs(result.LocalCIDRs)
	// The agents exempt the addresses of all nodes from a tenant's networks. The answer therefore lists a node's address
	// only if the tenant has declared exactly that host.
	for _, cidr := range result.Cluster.ExclusiveCIDRs() {
		for _, host := range network.Prefixes(remote.Networks) {
			if host.IsSingleIP() && cidr.Overlaps(host) && !slices.ContainsFunc(own, host.Overlaps) {
				own = append(own, host)
			}
		}
	}

	local.NetworkAliases = network.NetworkAliases(p, own, used, c.cfg.Network.AliasPools)
	c.networks[p.Name] = network.ParseNetworkAliases(local.NetworkAliases)
}

// networkAliasesOf returns the aliases of a tenant's networks, including those that the cache does not show yet.
func (c *Controller) networkAliasesOf(p *v1alpha1.Peering) []address.Alias {
	if aliases, known := c.networks[p.Name]; known {
		return aliases
	}
	return network.TenantNetworks(p)
}

func aliasCIDRs(aliases []address.Alias) (out []netip.Prefix) {
	for _, a := range aliases {
		out = append(out, a.As)
	}
	return out
}
