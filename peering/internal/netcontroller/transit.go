package netcontroller

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxTransitCIDRs limits the transit CIDRs announced to a peer. Each needs an alias from a pool that the peer shares
// among all its peers.
const maxTransitCIDRs = 8

// transitCIDRs returns the aliases of pod CIDRs in other peers that pods in target's peer may reach through this
// cluster. These contain this cluster's offloaded pods and the pods behind exported Services.
//
// A CIDR is announced once it is needed and is then kept, because withdrawing it would break connections. No new CIDR
// is announced while a gateway does not forward transit traffic, as during an upgrade, or if the peer has no alias
// capacity, because a CIDR without an alias marks the tunnel as down. With hairpin, the peer also needs a route to the
// pods that it runs itself; see hostsEndpoints.
func transitCIDRs(target *v1alpha1.Peering, all []*v1alpha1.Peering, busy func(peering string) bool, hairpin bool) []network.TransitCIDR {
	canForward := canForwardTransit(target)
	announced := announcedCIDRSet(target)

	var out []network.TransitCIDR
	for _, p := range all {
		if !network.HasTunnel(&p.Spec) {
			continue
		}

		announceNew := needsTransit(target, p, busy, hairpin) && canForward
		for _, r := range podAliases(p) {
			if announceNew || announced[r.String()] {
				out = append(out, r)
			}
		}
	}

	// CIDRs that are already announced come first, so that the limit does not withdraw them.
	rank := func(r network.TransitCIDR) int {
		if announced[r.String()] {
			return 0
		}
		return 1
	}
	slices.SortFunc(out, func(a, b network.TransitCIDR) int {
		return cmp.Or(rank(a)-rank(b), a.Compare(b.Prefix))
	})
	return out[:min(len(out), maxTransitCIDRs)]
}

// canForwardTransit reports whether target's peer accepts transit CIDRs, and all gateways forward their traffic.
func canForwardTransit(target *v1alpha1.Peering) bool {
	paths := network.Paths(&target.Status)
	peerAccepts := target.Spec.Tunnel != nil && target.Spec.Tunnel.Remote != nil && target.Spec.Tunnel.Remote.TakesOthers
	return peerAccepts && len(paths) > 0 && !slices.ContainsFunc(paths, func(path v1alpha1.TunnelPath) bool { return !path.LeadsOn })
}

// announcedCIDRSet returns the CIDRs that this cluster already announces to target's peer.
func announcedCIDRSet(target *v1alpha1.Peering) map[string]bool {
	announced := map[string]bool{}
	if t := target.Status.Tunnel; t != nil && t.Local != nil {
		for _, r := range t.Local.Ranges {
			announced[r.CIDR] = true
		}
	}
	return announced
}

// needsTransit reports whether pods in target's peer need a route to the pods in p's peer.
func needsTransit(target, p *v1alpha1.Peering, busy func(peering string) bool, hairpin bool) bool {
	hasOffloadedPods := p.Spec.Borrow != nil && busy(p.Name)
	if p.Name == target.Name && p.Spec.Services == nil {
		return hasOffloadedPods && hairpin
	}
	if hasOffloadedPods && target.Spec.Services != nil {
		return true // the offloaded pods may be behind a Service that is exported to target's peer
	}
	return busy(target.Name) && (hasOffloadedPods || p.Spec.Services != nil)
}

func (c *Controller) needsHairpin(p *v1alpha1.Peering) bool {
	endpoints, _ := c.cfg.Nodes.Outside() // discovery has waited for these
	return hostsEndpoints(p, endpoints)
}

// hostsEndpoints reports whether any of the endpoints of Services without a selector is a pod in the Peering's peer.
func hostsEndpoints(p *v1alpha1.Peering, endpoints []netip.Addr) bool {
	return slices.ContainsFunc(podAliases(p), func(r network.TransitCIDR) bool { return slices.ContainsFunc(endpoints, r.Contains) })
}

// poolHasCapacity reports whether the alias pools are large enough for transit CIDRs. An empty list means the default
// pools.
func poolHasCapacity(pools []netip.Prefix) bool {
	const maxPrefixBits = 12 // sixteen /16 clusters
	return len(pools) == 0 || slices.ContainsFunc(pools, func(p netip.Prefix) bool { return p.Addr().Is4() && p.Bits() <= maxPrefixBits })
}

// podAliases returns the aliases of a peer's pod CIDRs or, in a flat network, of its node CIDRs.
func podAliases(p *v1alpha1.Peering) []network.TransitCIDR {
	var out []network.TransitCIDR
	for _, a := range network.PodAliases(&p.Spec) {
		out = append(out, network.TransitCIDR{Prefix: a.As, StandsFor: network.CIDRDigest(p.Spec.ClusterID, a.Range)})
	}
	return out
}

// BusyPeers returns the sorted, comma-separated names of the tunnel peers that run offloaded pods. Transit CIDRs may
// change when it changes.
func (c *Controller) BusyPeers() string {
	var out []string
	for _, p := range c.cfg.Peerings() {
		if p.Spec.Borrow != nil && network.HasTunnel(&p.Spec) && c.cfg.Nodes.Busy(p.Name) {
			out = append(out, p.Name)
		}
	}
	slices.Sort(out)
	return strings.Join(out, ",")
}
