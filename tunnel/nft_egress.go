//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// In a provider, only a tenant's own pods may connect to the tenant's cluster. The sender's node enforces this, because
// only there does a packet still have the pod's address. The filter lists the known non-tenant pods instead of the
// tenant's, because a pod's IP is reported a moment after its containers start.

func nonTenantSet(peer int, f family) string { return fmt.Sprintf("strangers-%d-%s", peer, f.name) }
func egressChain(peer int) string            { return fmt.Sprintf("leave-%d", peer) }

// addEgressFilter filters the connections that this node's pods open to peers.
func (b *tableBuilder) addEgressFilter() {
	isGuarded := func(p PacketPeer) bool { return p.Guarded }
	if !slices.ContainsFunc(b.packets.Peers, isGuarded) {
		return
	}

	c := b.addChain("leave", nftables.ChainTypeFilter, nftables.ChainHookForward, priorityFilter)
	for _, link := range append([]string{b.packets.Underlay}, b.packets.Devices...) {
		if link != "" {
			b.addRule(c, fromLink(link), []expr.Any{accept()})
		}
	}

	b.addRule(c, matchEstablished(), []expr.Any{accept()})
	owner := map[netip.Prefix]int{}
	var cidrs []netip.Prefix
	for i, p := range b.packets.Peers {
		if !isGuarded(p) {
			continue
		}

		chain := b.addChain(egressChain(i), "", nil, 0)
		if p.Exchanges {
			b.allowExports(chain, i, p)
		}

		for _, f := range families() {
			b.addSet(&nftables.Set{Name: nonTenantSet(i, f), KeyType: f.keyType()}, f.addrElements(p.Strangers))
			b.countAndDrop(chain, refusedCounter(i), f.match(), []expr.Any{f.loadSource(1), lookup(nonTenantSet(i, f))})
		}
	}

	for i, p := range b.packets.Peers {
		for _, r := range p.Remote {
			if policyPeer := egressPolicyPeer(b.packets.Peers, i, r); policyPeer >= 0 && isGuarded(b.packets.Peers[policyPeer]) {
				cidrs = append(cidrs, r)
				owner[r] = policyPeer
			}
		}
	}

	for _, f := range families() {
		elements := f.intervalElements(cidrs, func(r netip.Prefix, e *nftables.SetElement) {
			e.VerdictData = &expr.Verdict{Kind: expr.VerdictJump, Chain: egressChain(owner[r])}
		})
		b.addSet(&nftables.Set{Name: "guarded" + f.name, IsMap: true, Interval: true, KeyType: f.keyType(),
			DataType: nftables.TypeVerdict}, elements)
		b.addRule(c, f.match(), []expr.Any{f.loadDestination(1),
			&expr.Lookup{SourceRegister: 1, SetName: "guarded" + f.name, IsDestRegSet: true}})
	}
}

// dropVXLANFromPods drops packets from pods to the VXLAN port, because traffic on the VXLAN link is trusted to come
// from a node.
func (b *tableBuilder) dropVXLANFromPods(c *nftables.Chain) {
	if b.packets.Underlay == "" {
		return
	}

	for _, f := range families() {
		vxlan := slices.Concat(f.match(), matchProtocol(unix.IPPROTO_UDP), matchPort(vxlanPort), []expr.Any{f.loadSource(1)})
		b.countAndDrop(c, unattributedCounter, vxlan, []expr.Any{lookupFamily("own", f)})
		if len(b.packets.Nodes) > 0 { // pods and nodes share a subnet, so any source that is not a node counts as a pod
			b.countAndDrop(c, unattributedCounter, vxlan,
				[]expr.Any{&expr.Lookup{SourceRegister: 1, SetName: "nodes" + f.name, Invert: true}})
		}
	}
}
