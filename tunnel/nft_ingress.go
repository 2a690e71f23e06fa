//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// addPeerChains adds one ingress chain per peer. Packets that no rule accepts are counted and dropped.
func (b *tableBuilder) addPeerChains() {
	b.conn.AddObj(&nftables.CounterObj{Table: b.table, Name: unattributedCounter})
	common := b.addCommonPeerChain()
	for i, p := range b.packets.Peers {
		c := b.addChain(peerChain(i), "", nil, 0)
		b.conn.AddObj(&nftables.CounterObj{Table: b.table, Name: refusedCounter(i)})
		b.addNetworkFilter(c, i, p)
		b.addTransitFilter(c, i, p)
		b.addRule(c, []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: common.Name}})
		b.addAllowedCIDRChains(c, i, p)

		for _, f := range families() {
			b.addSet(&nftables.Set{Name: reachableSet(i, f), KeyType: f.keyType()}, f.addrElements(p.Reachable))
			b.addRule(c, f.match(), []expr.Any{f.loadDestination(1), lookup(reachableSet(i, f)), accept()})
		}

		b.allowPodPorts(c, i, p.Ports)
		if len(p.Doors) > 0 {
			b.acceptPortSets(c, externalPortSet(i, families()[0]), externalPortSet(i, families()[1]))
		}
		b.countAndDrop(c, refusedCounter(i))
	}
}

// addTransitFilter filters packets that this node forwards from one peer to another. They leave with this node's
// address, so no later hop can tell which peer sent them.
func (b *tableBuilder) addTransitFilter(c *nftables.Chain, peer int, p PacketPeer) {
	if len(p.Doors) > 0 {
		for _, f := range families() {
			b.addSet(f.newPortSet(externalPortSet(peer, f)), f.portElements(p.Doors))
		}
	}

	transit := b.addChain(fmt.Sprintf("to-others-%d", peer), "", nil, 0)
	if len(p.Doors) > 0 {
		b.acceptPortSets(transit, externalPortSet(peer, families()[0]), externalPortSet(peer, families()[1]))
	}

	b.countAndDrop(transit, refusedCounter(peer))
	for _, f := range families() {
		b.addRule(c, f.match(), []expr.Any{f.loadDestination(1), lookupFamily("remote", f),
			&expr.Verdict{Kind: expr.VerdictJump, Chain: transit.Name}})
	}
}

// addCommonPeerChain adds the chain that accepts what every peer may send: API server traffic and probes.
func (b *tableBuilder) addCommonPeerChain() *nftables.Chain {
	c := b.addChain("any-peer", "", nil, 0)
	for _, f := range families() {
		b.addRule(c, f.match(), b.matchAPIPort(), []expr.Any{f.loadDestination(1), lookupFamily("endpoints", f)}, jumpTo(acceptAPIChain))
		b.addRule(c, f.match(), matchProtocol(unix.IPPROTO_UDP), matchPort(ProbePort),
			[]expr.Any{f.loadDestination(1), lookupFamily("self", f), accept()})
	}
	if b.packets.Underlay != "" {
		b.acceptForOtherNodes(c)
	}
	return c
}

// acceptForOtherNodes accepts packets for pods on other nodes, because the pod's node filters them. If the nodes' pod
// CIDRs are unknown, or the pods' addresses are outside them, the packets travel over the cluster's own network.
func (b *tableBuilder) acceptForOtherNodes(c *nftables.Chain) {
	for _, device := range b.packets.Devices {
		b.addRule(c, fromLink(device), toLink(b.packets.Underlay), []expr.Any{accept()})
	}

	b.addLinkSet("network-kinds", overlayLinkKinds())
	b.addLinkSet("network-links", []string{b.packets.Uplink, "cilium_host"})
	for _, f := range families() {
		own := []expr.Any{f.loadDestination(1), lookupFamily("own", f)}
		for _, from := range append([]string{b.packets.Underlay}, b.packets.Devices...) {
			b.addRule(c, fromLink(from), f.match(), own,
				[]expr.Any{&expr.Meta{Key: metaOutKind, Register: 1}, lookup("network-kinds"), accept()})
			b.addRule(c, fromLink(from), f.match(), own,
				[]expr.Any{&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1}, lookup("network-links"), accept()})
		}
	}
}

// overlayLinkKinds returns the kinds of links that CNI plugins use to reach other nodes, and never a local pod.
func overlayLinkKinds() []string {
	return []string{"vxlan", "geneve", "ipip", "sit", "ip6tnl", "gre", "wireguard"}
}

// addLinkSet adds a set of link names or kinds. Without the byte order, nft would list them as empty strings.
func (b *tableBuilder) addLinkSet(name string, links []string) {
	var elements []nftables.SetElement
	for _, link := range links {
		elements = append(elements, nftables.SetElement{Key: linkName(link)})
	}
	b.addSet(&nftables.Set{Name: name, KeyType: nftables.TypeIFName, KeyByteOrder: binaryutil.NativeEndian}, uniqueElements(elements))
}

// priorityFilter runs the tunnel's filters before other filter chains.
const priorityFilter = -10

// addIngressFilter accepts established connections, and dispatches other packets from peers to the chain of their peer.
func (b *tableBuilder) addIngressFilter() {
	for _, f := range families() {
		var cidrs []netip.Prefix
		owner := map[netip.Prefix]int{}
		for i, p := range b.packets.Peers {
			for _, r := range append(slices.Clone(p.Remote), p.SlotRange) {
				cidrs = append(cidrs, r)
				owner[r] = i
			}
		}

		elements := f.intervalElements(cidrs, func(p netip.Prefix, e *nftables.SetElement) {
			e.VerdictData = &expr.Verdict{Kind: expr.VerdictJump, Chain: peerChain(owner[p])}
		})
		b.addSet(&nftables.Set{Name: "peers" + f.name, IsMap: true, Interval: true, KeyType: f.keyType(),
			DataType: nftables.TypeVerdict}, elements)
	}

	for _, hook := range []struct {
		name string
		hook *nftables.ChainHook
	}{{"forward", nftables.ChainHookForward}, {"input", nftables.ChainHookInput}} {
		c := b.addChain(hook.name, nftables.ChainTypeFilter, hook.hook, priorityFilter)
		b.dropVXLANFromPods(c)
		if hook.name == "forward" {
			b.answerPodProbes(c)
		}

		b.addRule(c, matchEstablished(), []expr.Any{accept()}) // most packets, which thus need no set lookup
		if hook.name == "forward" {
			b.untrackInvalidTransit(c)
		} else {
			b.dropNetworksAtInput(c)
		}

		for _, f := range families() {
			b.addRule(c, f.match(),
				[]expr.Any{f.loadSource(1), &expr.Lookup{SourceRegister: 1, SetName: "peers" + f.name, IsDestRegSet: true}})
		}

		for _, device := range b.packets.Devices {
			b.countAndDrop(c, unattributedCounter, fromLink(device))
		}
	}
}

// untrackInvalidTransit keeps kube-proxy from dropping the packets that a gateway forwards for other nodes, which track
// and filter them. After a failover, conntrack finds the FIN or SYN-ACK of an earlier connection invalid, and a client
// that waits for such a segment sends nothing that would create an entry.
func (b *tableBuilder) untrackInvalidTransit(c *nftables.Chain) {
	if b.packets.Underlay == "" {
		return
	}
	untrack := append(matchConntrack(expr.CtKeySTATE, expr.CtStateBitINVALID), &expr.Notrack{})
	for _, device := range b.packets.Devices {
		b.addRule(c, fromLink(device), toLink(b.packets.Underlay), untrack)
		b.addRule(c, fromLink(b.packets.Underlay), toLink(device), untrack)
	}
}

// answerPodProbes rejects a peer's probe for a pod of this node just before it would be delivered. Probes use TCP,
// because the reset then comes from the pod's address.
func (b *tableBuilder) answerPodProbes(c *nftables.Chain) {
	pods := b.addChain("for-pods", "", nil, 0)
	returnVerdict := []expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}}
	if b.packets.Underlay != "" {
		b.addRule(pods, []expr.Any{&expr.Meta{Key: metaOutKind, Register: 1}, lookup("network-kinds")}, returnVerdict)
	}

	b.addRule(pods, toLink(b.packets.Uplink), returnVerdict)
	if b.packets.PodsAnswer {
		b.addRule(pods, []expr.Any{accept()})
	} else {
		b.addRule(pods, []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	}

	for _, f := range families() {
		b.addRule(c, f.match(), matchProtocol(unix.IPPROTO_TCP), matchPort(ProbePort), []expr.Any{
			f.loadSource(1), lookupFamily("remote", f), &expr.Verdict{Kind: expr.VerdictJump, Chain: pods.Name},
		})
	}
}
