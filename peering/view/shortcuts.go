package view

import (
	"maps"
	"net/netip"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// hasOpenShortcuts reports whether the peer reaches tenants' pods in this cluster through shortcuts. The endpoints of
// those tenants' Services are then needed.
func hasOpenShortcuts(p *v1alpha1.Peering) bool {
	return hasTunnel(p) && len(p.Status.Tunnel.Local.OpenShortcuts) > 0
}

// shortcutNamespaces returns the namespaces of the tenants whose pods are reached through shortcuts.
func shortcutNamespaces(all []*v1alpha1.Peering) []string {
	var out []string
	for _, p := range all {
		for _, s := range network.AcceptedShortcuts(p, all) {
			if s.Tenant.Status.Tenant == nil {
				continue
			}
			for _, ns := range s.Tenant.Status.Tenant.Namespaces {
				out = append(out, ns.RemoteName)
			}
		}
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// outboundShortcuts returns the shortcuts that pods in this cluster use to reach a peer.
func outboundShortcuts(p *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut {
	var out []Shortcut
	for _, s := range network.ActiveShortcuts(p, all) {
		out = append(out, Shortcut{s.Alias, s.Tenant.Name})
	}
	return out
}

// dropTransitAliases removes the aliases that lead through a tenant's home cluster and that a shortcut replaces.
func (s *Snapshot) dropTransitAliases() {
	replaced := map[string][]netip.Prefix{} // by the name of the tenant's Peering
	for _, p := range s.Peers {
		for _, shortcut := range p.Shortcuts {
			replaced[shortcut.Tenant] = append(replaced[shortcut.Tenant], shortcut.As)
		}
	}

	for i, p := range s.Peers {
		if len(replaced[p.Name]) > 0 {
			s.Peers[i].Remote = slices.DeleteFunc(p.Remote, func(a address.Alias) bool { return slices.Contains(replaced[p.Name], a.As) })
		}
	}
}

// inboundShortcuts returns a peer's shortcuts to pods in this cluster. Each allows what the tenant's pods could reach
// through their home cluster: the tenant's pods behind Services, and the Services that are exported to the tenant.
func inboundShortcuts(p *v1alpha1.Peering, in input, snapshot Snapshot) []AllowedCIDR {
	var out []AllowedCIDR
	for _, s := range network.AcceptedShortcuts(p, in.peerings) {
		o := AllowedCIDR{Alias: s.Alias}
		o.Reachable, o.Ports = exportedEndpoints(s.Tenant, in, snapshot)
		namespaces, twins := tenantPods(s.Tenant, in.pods)
		tenantNamespaces := slices.Collect(maps.Values(namespaces))
		hairpins := hairpinAliases(s.Tenant)
		for _, slice := range in.tenantSlices {
			if !slices.Contains(tenantNamespaces, slice.Namespace) {
				continue
			}

			for _, a := range tenantEndpoints(in.self, slice, hairpins) {
				_, isTwin := slices.BinarySearchFunc(twins, a, netip.Addr.Compare)
				switch {
				case !isTwin:
				case allowsAllPorts(slice):
					o.Reachable = append(o.Reachable, a)
				default:
					o.Ports = append(o.Ports, endpointPorts(a, slice)...)
				}
			}
		}

		slices.SortFunc(o.Reachable, netip.Addr.Compare)
		o.Reachable = slices.Compact(o.Reachable)
		o.Ports = sortedPorts(o.Ports)
		out = append(out, o)
	}

	return out
}

// hairpinAliases returns the CIDRs of this cluster, each with the alias that leads to it through a tenant's cluster.
func hairpinAliases(tenant *v1alpha1.Peering) []address.Alias {
	var out []address.Alias
	atHome := network.LocalAliases(&tenant.Spec)
	for _, local := range network.PeerAliases(&tenant.Spec) {
		if i := slices.IndexFunc(atHome, func(a address.Alias) bool { return a.As == local.Range }); i >= 0 {
			out = append(out, address.Alias{Range: atHome[i].Range, As: local.As})
		}
	}
	return out
}

// tenantEndpoints returns the real addresses of the endpoints of a tenant's slice that may be on a node.
func tenantEndpoints(node string, slice *discoveryv1.EndpointSlice, hairpins []address.Alias) []netip.Addr {
	var out []netip.Addr
	for _, e := range slice.Endpoints {
		for _, a := range network.Addrs(e.Addresses) {
			if e.NodeName != nil && *e.NodeName == node {
				out = append(out, a)
			}
			for _, h := range hairpins {
				if pod, ok := address.Map(a, h.As, h.Range); ok {
					out = append(out, pod)
				}
			}
		}
	}

	return out
}
