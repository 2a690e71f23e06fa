package netcontroller

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Reasons of Events on a Peering.
const (
	reasonAliasChanged = "AliasChanged"
	reasonCIDRsMerged  = "CIDRsMerged"
)

// maxListed limits the CIDRs in the message of an Event.
const maxListed = 4

// localCIDRs computes this cluster's CIDRs from the previous ones. All peers get the same, because an agent has only
// one list of them.
func (c *Controller) localCIDRs(info network.ClusterNetworkInfo) network.LocalCIDRs {
	tunnels := c.tunnels()
	info.Previous = c.announced
	for _, p := range tunnels {
		if c.announced == nil {
			info.Previous = append(info.Previous, publishedNetwork(p).Ranges...)
		}

		aliases := slices.Concat(network.PeerAliases(&p.Spec), c.aliases[p.Name], c.networkAliasesOf(p))
		info.Aliases = slices.Concat(info.Aliases, aliasCIDRs(aliases), network.OwnAliases(p))
	}

	local := info.Ranges()
	c.announced = local.Announced()
	if len(local.Merged) == 0 {
		return local
	}

	message := fmt.Sprintf("this cluster needs more than %d CIDRs, so it merged %s with their neighbors. The peer may see pods there "+
		"under new IPs, which breaks their connections. To end this, set network.podRanges to the whole pod network at a quiet time: "+
		"that changes the IPs once more", address.MaxCIDRs, local.Merged[:min(len(local.Merged), maxListed)])
	for _, p := range tunnels {
		c.cfg.Event(p, corev1.EventTypeWarning, reasonCIDRsMerged, message)
	}
	return local
}

// tunnels returns the Peerings whose tunnels are reconciled, sorted by name.
func (c *Controller) tunnels() []*v1alpha1.Peering {
	out := slices.DeleteFunc(slices.Clone(c.cfg.Peerings()), func(p *v1alpha1.Peering) bool {
		return !network.HasTunnel(&p.Spec) || p.DeletionTimestamp != nil
	})
	slices.SortFunc(out, func(a, b *v1alpha1.Peering) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// publishedNetwork returns status.tunnel.local, or an empty network. A new leader continues from it, because it is
// what the peer has seen.
func publishedNetwork(p *v1alpha1.Peering) *v1alpha1.ClusterNetwork {
	if p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return &v1alpha1.ClusterNetwork{}
	}
	return p.Status.Tunnel.Local
}

// twinIPs returns the IPs that tenants' pods hold.
func twinIPs(pods []*corev1.Pod) (ips []netip.Addr) {
	for _, pod := range pods {
		if pod.Labels[v1alpha1.LabelOrigin] != "" && !podstatus.IsTerminal(pod) {
			ips = append(ips, network.PodAddrs(pod)...)
		}
	}
	return ips
}

// recordAliases stores the aliases of a peer, and emits an Event if that moves addresses of an established tunnel.
func (c *Controller) recordAliases(p *v1alpha1.Peering, aliases []address.Alias) {
	before, known := c.aliases[p.Name]
	if !known {
		before = network.ParseAliases(publishedNetwork(p).Aliases)
	}
	c.aliases[p.Name] = aliases

	moves := address.Moves(before, aliases)
	if len(moves) == 0 || len(network.Paths(&p.Status)) == 0 {
		return
	}

	var changes []string
	for _, m := range moves[:min(len(moves), maxListed)] {
		changes = append(changes, fmt.Sprintf("%s moved from %s to %s, because %s", m.Range, m.From, m.To, network.CauseOfMove(p, m)))
	}
	if len(moves) > maxListed {
		changes = append(changes, fmt.Sprintf("%d more moved", len(moves)-maxListed))
	}

	c.cfg.Event(p, corev1.EventTypeWarning, reasonAliasChanged,
		"the peer's "+strings.Join(changes, "; ")+". Any pods there have new IPs in this cluster, and must reconnect")
}
