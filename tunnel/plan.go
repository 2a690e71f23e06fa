//go:build linux

package tunnel

import (
	"crypto/sha256"
	"net"
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// These numbers identify the tunnel's objects in the kernel.
const (
	vxlanID       = 5380
	vxlanPort     = 5380
	routeProtocol = 83

	tableMain    = 5380 // routes to peers, regardless of the mark
	tableSlot    = 5381 // + slot: routes to peers for the flows of that slot
	tableInbound = 5379 // routes from a WireGuard link to pods on other nodes

	metricPrimary   = 100
	metricFallback  = 200 // used when the link of the primary route is gone
	metricBlackhole = 300 // used when there is no other route to a peer

	// The rules come after those with which cloud CNI plugins route to pods (512), and before those that route from
	// pods to the outside (1024 and above). The tunnel's tables hold only routes for traffic with peers.
	// On AWS, the rules for pods with their own security groups come earlier in strict mode, so those pods miss the tunnel.
	priorityInbound = 960 // + slot
	prioritySlot    = 970 // + slot
	priorityMain    = 980

	// rule priorities of earlier releases
	legacyPriorityMin = 5360
	legacyPriorityMax = 5380

	// Talos' KubeSpan uses the marks 0x20 and 0x40, which are inside this mask.
	markMask  = 0x70
	markShift = 4
	// MaxSlots is the number of slots that the packet mark can encode.
	MaxSlots = 7

	vxlanOverhead4     = 50
	vxlanOverhead6     = 70
	wireguardOverhead4 = 60
	wireguardOverhead6 = 80
)

// placeholderAddr is assigned to the WireGuard and VXLAN links, with link scope so that it is never used as a source. A
// link without an IPv4 address drops packets whose reverse path is another link, even with loose reverse path
// filtering.
func placeholderAddr() netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{169, 254, 83, 80}), 32)
}

// InnerMTU returns the tunnel's MTU, in bytes, for an underlay MTU. If the node has an IPv6 address, it allows for an
// outer IPv6 header.
func InnerMTU(underlayMTU int, addrs []netip.Addr) int {
	if slices.ContainsFunc(addrs, netip.Addr.Is6) {
		return underlayMTU - wireguardOverhead6
	}
	return underlayMTU - wireguardOverhead4
}

// Plan returns the desired kernel state of a node. It has no side effects. underlayMTU is the MTU, in bytes, of the
// link that has the node's address. A Topology without peers results in an empty Config.
func Plan(t Topology, underlayMTU int) Config {
	p := planner{topo: t, underlayMTU: underlayMTU}
	i := slices.IndexFunc(t.Nodes, func(n Node) bool { return n.Name == t.Self })
	if len(t.Peers) == 0 || i < 0 || len(t.Nodes[i].Addrs) == 0 {
		return Config{}
	}

	p.self = t.Nodes[i]
	p.topo.Peers, p.config.LeftOut = filterConflictingCIDRs(t)
	p.planLinks()
	p.planDNSLink()

	for _, peer := range p.topo.Peers {
		p.planBlackholeRoutes(peer)
		p.planPeerRoutes(peer)
	}

	p.planInboundRoutes()
	p.planRules()
	p.planPackets()
	return p.config
}

type planner struct {
	topo        Topology
	self        Node
	underlayMTU int
	heldSlots   []int
	config      Config
}

func (p *planner) node(name string) (Node, bool) {
	i := slices.IndexFunc(p.topo.Nodes, func(n Node) bool { return n.Name == name })
	if i < 0 {
		return Node{}, false
	}
	return p.topo.Nodes[i], len(p.topo.Nodes[i].Addrs) > 0
}

// planLinks plans a WireGuard device for each slot that this node holds, and the VXLAN link to the other nodes.
func (p *planner) planLinks() {
	for k, slot := range p.topo.Slots {
		if slot.Holder != p.topo.Self || k >= MaxSlots {
			continue
		}

		p.heldSlots = append(p.heldSlots, k)
		name := DeviceName(k)
		p.config.Links = append(p.config.Links, Link{Name: name, MTU: InnerMTU(p.underlayMTU, p.self.Addrs)})
		p.config.Addresses = append(p.config.Addresses,
			Address{name, netip.PrefixFrom(SlotAddr(p.topo.ClusterID, k), 128)}, Address{name, placeholderAddr()})

		d := Device{Link: name, Slot: k, Key: slot.PrivateKey, Port: p.topo.Port + uint16(k)}
		for _, peer := range p.topo.Peers {
			if k < len(peer.Slots) {
				d.Peers = append(d.Peers, devicePeer(peer, k))
			}
		}
		p.config.Devices = append(p.config.Devices, d)
	}

	if len(p.topo.Nodes) < 2 {
		return
	}

	local := p.self.Addrs[0]
	p.config.Links = append(p.config.Links, Link{Name: underlayLink, VXLAN: true, MTU: p.vxlanMTU(), Local: local})
	p.config.Addresses = append(p.config.Addresses, Address{underlayLink, netip.PrefixFrom(linkLocal(local), 64)},
		Address{underlayLink, placeholderAddr()})

	for _, n := range p.topo.Nodes {
		outer, ok := p.vxlanEndpoint(n)
		if !ok || n.Name == p.topo.Self {
			continue
		}
		for _, via := range []netip.Addr{nextHop(n, false), nextHop(n, true)} {
			p.config.Neighbors = append(p.config.Neighbors, Neighbor{Addr: via, MAC: nodeMAC(n.Addrs[0]), Node: outer})
		}
	}
}

// vxlanEndpoint returns another node's address in the family that this node's VXLAN link uses.
func (p *planner) vxlanEndpoint(n Node) (netip.Addr, bool) {
	i := slices.IndexFunc(n.Addrs, func(a netip.Addr) bool { return a.Is4() == p.self.Addrs[0].Is4() })
	if i < 0 {
		return netip.Addr{}, false
	}
	return n.Addrs[i], true
}

func (p *planner) vxlanMTU() int {
	if p.self.Addrs[0].Is4() {
		return p.underlayMTU - vxlanOverhead4
	}
	return p.underlayMTU - vxlanOverhead6
}

func devicePeer(peer Peer, k int) DevicePeer {
	d := DevicePeer{Peer: peer.Name, Key: peer.Slots[k].PublicKey, NextKey: peer.Slots[k].NextPublicKey, Endpoint: peer.Slots[k].Endpoint}
	d.Allowed = append(d.Allowed, netip.PrefixFrom(SlotAddr(peer.ClusterID, k), 128))
	for _, m := range peer.Remote {
		d.Allowed = append(d.Allowed, m.As)
	}
	slices.SortFunc(d.Allowed, netip.Prefix.Compare)
	d.Allowed = slices.Compact(d.Allowed)
	return d
}

// usableSlots returns the slots that both clusters have and that have a holder in this cluster.
func (p *planner) usableSlots(peer Peer) []int {
	var out []int
	for k := range min(len(p.topo.Slots), len(peer.Slots), MaxSlots) {
		if p.topo.Slots[k].Holder != "" {
			out = append(out, k)
		}
	}
	return out
}

// sharedSlotCount returns the number of slots that both clusters have, held or not. Both sides hash flows modulo this
// number.
func (p *planner) sharedSlotCount(peer Peer) int {
	return min(len(p.topo.Slots), len(peer.Slots), MaxSlots)
}

// planBlackholeRoutes keeps packets for a peer off the default route while a link is missing or no slot has a known
// holder, as after each start of the agent. They would leave the node unencrypted, and a firewall on that path could
// reset their connections.
func (p *planner) planBlackholeRoutes(peer Peer) {
	if p.sharedSlotCount(peer) == 0 {
		return
	}
	for _, m := range peer.Remote {
		p.config.Routes = append(p.config.Routes, Route{Table: tableMain, Dst: m.As, Blackhole: true, Metric: metricBlackhole})
	}
}

func (p *planner) planPeerRoutes(peer Peer) {
	for _, k := range p.heldSlots {
		if k < len(peer.Slots) {
			p.config.Routes = append(p.config.Routes, Route{
				Table: tableMain, Dst: netip.PrefixFrom(SlotAddr(peer.ClusterID, k), 128), Link: DeviceName(k),
				Src: SlotAddr(p.topo.ClusterID, k), Metric: metricPrimary,
			})
		}
	}

	usable := p.usableSlots(peer)
	if len(usable) == 0 {
		return
	}

	preferred := usable[0]
	for _, k := range usable {
		if slices.Contains(p.heldSlots, k) {
			preferred = k
			break
		}
	}

	for _, m := range peer.Remote {
		p.planRouteViaSlot(peer, m.As, tableMain, preferred)
		for k := range p.sharedSlotCount(peer) {
			if p.sharedSlotCount(peer) < 2 {
				continue
			}
			slot := k
			if !slices.Contains(usable, k) {
				slot = preferred // the slot is vacant; an asymmetric path is better than none
			}
			p.planRouteViaSlot(peer, m.As, tableSlot+k, slot)
		}
	}
}

func (p *planner) planRouteViaSlot(peer Peer, dst netip.Prefix, table, slot int) {
	r := Route{Table: table, Dst: dst, MTU: max(peer.MTU, BaseMTU), Src: p.sourceAddr(dst), Metric: metricPrimary}
	if peer.MTU > 0 {
		r.MTU = peer.MTU
	}

	if slices.Contains(p.heldSlots, slot) {
		r.Link = DeviceName(slot)
		r.MTU = min(r.MTU, InnerMTU(p.underlayMTU, p.self.Addrs))
		p.planFallbackRoute(r)
	} else {
		holder, ok := p.node(p.topo.Slots[slot].Holder)
		if _, reachable := p.vxlanEndpoint(holder); !ok || !reachable {
			return
		}
		r.Link = underlayLink
		r.Via = nextHop(holder, dst.Addr().Is6())
		r.MTU = min(r.MTU, p.vxlanMTU())
	}
	p.config.Routes = append(p.config.Routes, r)
}

// planFallbackRoute backs up a route over this node's own device with one over another node, preferably a gateway,
// which forwards to the slot's next holder. If this process dies, its device disappears and nothing on this node
// updates the routes.
func (p *planner) planFallbackRoute(r Route) {
	for _, wantGateway := range []bool{true, false} {
		for _, n := range p.topo.Nodes {
			if _, ok := p.vxlanEndpoint(n); ok && n.Name != p.topo.Self && n.Gateway == wantGateway {
				r.Link = underlayLink
				r.Via = nextHop(n, r.Dst.Addr().Is6())
				r.Metric = metricFallback
				r.MTU = min(r.MTU, p.vxlanMTU())
				p.config.Routes = append(p.config.Routes, r)
				return
			}
		}
	}
}

// sourceAddr returns the source address for packets that this node itself sends to dst.
func (p *planner) sourceAddr(dst netip.Prefix) netip.Addr {
	for _, a := range p.self.Addrs {
		if a.Is4() == dst.Addr().Is4() {
			return a
		}
	}
	return netip.Addr{}
}

// planInboundRoutes sends packets from the tunnel to pods on other nodes over the VXLAN link, because the cluster's own
// network may drop foreign source addresses. The routes also cover the aliases that peers use for those pods.
func (p *planner) planInboundRoutes() {
	if len(p.heldSlots) == 0 {
		return
	}

	planned := map[netip.Prefix]bool{}
	for _, n := range p.topo.Nodes {
		if _, ok := p.vxlanEndpoint(n); !ok || n.Name == p.topo.Self {
			continue
		}

		for _, dst := range p.inboundPrefixes(n) {
			if planned[dst] {
				continue
			}

			planned[dst] = true
			p.config.Routes = append(p.config.Routes, Route{
				Table: tableInbound, Dst: dst, Link: underlayLink, Via: nextHop(n, dst.Addr().Is6()), Metric: metricPrimary,
			})
		}
	}
}

// inboundPrefixes returns each prefix of a node, followed by the aliases that peers use for it. Aliases may repeat.
func (p *planner) inboundPrefixes(n Node) []netip.Prefix {
	var out []netip.Prefix
	for _, dst := range p.nodePrefixes(n) {
		out = append(out, dst)
		for _, peer := range p.topo.Peers {
			out = append(out, aliasesUsedBy(peer, dst)...)
		}
	}
	return out
}

// aliasesUsedBy returns the aliases under which a peer addresses a local subnet.
func aliasesUsedBy(peer Peer, subnet netip.Prefix) []netip.Prefix {
	aliases := aliasesWithin(subnet, peer.Local...)
	for _, o := range peer.Opened {
		aliases = append(aliases, aliasesWithin(subnet, o.Alias)...)
	}

	var out []netip.Prefix
	for _, a := range aliases {
		out = append(out, a.As)
	}
	return out
}

// aliasesWithin returns the parts of aliases that translate a local subnet. The adjacent blocks of a node form one
// subnet, which can span several CIDRs.
func aliasesWithin(subnet netip.Prefix, aliases ...address.Alias) (out []address.Alias) {
	for _, m := range aliases {
		if part, ok := m.Within(subnet); ok && m.Range != m.As {
			out = append(out, part)
		}
	}
	return out
}

// hasPodsInNodeCIDRs reports whether the pod CIDRs alone may not tell pods from other senders.
func (p *planner) hasPodsInNodeCIDRs() bool {
	if p.topo.Told { // only gateways know the pod CIDRs of nodes
		return len(p.topo.Pods) == 0 || len(address.WithPods(p.topo.NodeRanges, p.topo.Pods)) > 0
	}
	return slices.ContainsFunc(p.topo.Nodes, func(n Node) bool { return address.Overlapping(n.PodCIDRs, p.topo.NodeRanges) })
}

func (p *planner) planRules() {
	slots := 0
	for _, peer := range p.topo.Peers {
		slots = max(slots, p.sharedSlotCount(peer))
	}

	for _, v6 := range []bool{false, true} {
		p.config.Rules = append(p.config.Rules, Rule{Priority: priorityMain, IPv6: v6, Table: tableMain})
		for _, k := range p.heldSlots {
			p.config.Rules = append(p.config.Rules, Rule{Priority: priorityInbound + k, IPv6: v6, From: DeviceName(k), Table: tableInbound})
		}

		for k := range slots {
			if slots > 1 {
				p.config.Rules = append(p.config.Rules,
					Rule{Priority: prioritySlot + k, IPv6: v6, Mark: uint32(k+1) << markShift, Table: tableSlot + k})
			}
		}
	}
}

func (p *planner) planPackets() {
	out := Packets{Own: p.topo.Pods, Self: slices.Clone(p.self.Addrs), API: p.topo.API.Endpoints, APIPort: p.topo.API.Service.Port()}
	if len(p.topo.Nodes) > 1 {
		out.Underlay = underlayLink
	}

	if p.hasPodsInNodeCIDRs() {
		for _, n := range p.topo.Nodes {
			out.Nodes = append(out.Nodes, n.Addrs...)
		}
	}

	for _, k := range p.heldSlots {
		out.Devices = append(out.Devices, DeviceName(k))
		out.Self = append(out.Self, SlotAddr(p.topo.ClusterID, k))
	}

	for _, peer := range p.topo.Peers {
		pp := PacketPeer{
			Name: peer.Name, Reachable: peer.Reachable, Ports: peer.Ports, Services: peer.Services, Twins: peer.Twins,
			Guarded: peer.Guarded, Strangers: peer.Strangers,
			Exchanges: peer.Exchanges, Offered: peer.Offered, Offers: peer.Offers, Shortcuts: peer.Shortcuts,
			Slots: p.sharedSlotCount(peer), First: p.topo.ClusterID < peer.ClusterID,
			SlotRange: netip.PrefixFrom(SlotAddr(peer.ClusterID, 0), 64).Masked(),
		}

		for _, m := range peer.Remote {
			pp.Remote = append(pp.Remote, m.As)
		}

		if len(p.heldSlots) > 0 {
			pp.Doors = peer.Doors
		}

		for _, m := range peer.Local {
			if m.Range.IsSingleIP() && m.Range.Addr() == p.topo.API.Service.Addr() {
				pp.API = m.As.Addr()
				continue
			}
			pp.Translate = append(pp.Translate, p.nodeAliases(m, pp.Doors)...)
		}

		for _, o := range peer.Opened {
			pp.Opened = append(pp.Opened, PacketAllowedCIDR{o.As, p.nodeAliases(o.Alias, nil), o.Reachable, o.Ports})
		}

		p.planNetworks(peer, &pp)
		out.Peers = append(out.Peers, pp)
	}
	p.config.Packets = out
}

// nodeAliases returns the parts of an alias that this node translates: its own pod CIDRs and addresses. Both directions
// of a connection then pass the same conntrack table, whichever gateway they use. Gateways also translate for external
// endpoints, and for all pods if the nodes' pod CIDRs are unknown.
func (p *planner) nodeAliases(m address.Alias, external []AllowedPort) []address.Alias {
	if m.Range == m.As {
		return nil
	}

	if p.isTransitCIDR(m.Range) {
		if len(p.heldSlots) == 0 {
			return nil
		}
		return []address.Alias{m} // the gateway forwards transit traffic with its own address
	}

	translateAll := len(p.self.PodCIDRs) == 0 && len(p.heldSlots) > 0
	if p.topo.Told {
		translateAll = !p.self.Gateway // no packets for pods of other nodes pass here
	}
	if translateAll {
		return []address.Alias{m}
	}

	own := p.nodePrefixes(p.self)
	subnets := slices.Clone(own)
	last := netip.Addr{}
	for _, d := range external { // sorted by address
		host := netip.PrefixFrom(d.Addr, d.Addr.BitLen())
		if d.Addr != last && m.Range.Contains(d.Addr) && !slices.Contains(own, host) {
			subnets = append(subnets, host)
		}
		last = d.Addr
	}

	var out []address.Alias
	for _, subnet := range subnets {
		out = append(out, aliasesWithin(subnet, m)...)
	}
	return out
}

// isTransitCIDR reports whether a CIDR overlaps a peer's. Such a CIDR is advertised to other peers, so that their pods
// reach that peer through this cluster.
func (p *planner) isTransitCIDR(r netip.Prefix) bool {
	return slices.ContainsFunc(p.topo.Peers, func(peer Peer) bool {
		return slices.ContainsFunc(peer.Remote, func(a address.Alias) bool { return a.As.Overlaps(r) })
	})
}

// nodePrefixes returns a node's pod CIDRs and its own addresses.
func (p *planner) nodePrefixes(n Node) []netip.Prefix {
	out := slices.Clone(n.PodCIDRs)
	for _, a := range n.Addrs {
		out = append(out, netip.PrefixFrom(a, a.BitLen()))
	}
	return out
}

// nextHop returns the gateway address of routes to a node over the VXLAN link. That is the node's IPv4 address if
// possible, and otherwise a link-local address derived from the node's address.
func nextHop(n Node, v6 bool) netip.Addr {
	if v6 {
		return linkLocal(n.Addrs[0])
	}
	for _, a := range n.Addrs {
		if a.Is4() {
			return a
		}
	}
	sum := sha256.Sum256(n.Addrs[0].AsSlice())
	return netip.AddrFrom4([4]byte{169, 254, sum[0], sum[1]})
}

// nodeMAC returns a node's MAC address on the VXLAN link. Every node derives the same value.
func nodeMAC(node netip.Addr) string {
	sum := sha256.Sum256(append([]byte("spillway vxlan"), node.AsSlice()...))
	return net.HardwareAddr{0x02, sum[0], sum[1], sum[2], sum[3], sum[4]}.String()
}

// linkLocal returns the next hop of IPv6 routes to a node.
func linkLocal(node netip.Addr) netip.Addr {
	sum := sha256.Sum256(append([]byte("spillway vxlan"), node.AsSlice()...))
	a := [16]byte{0: 0xfe, 1: 0x80}
	copy(a[8:], sum[:8])
	return netip.AddrFrom16(a)
}
