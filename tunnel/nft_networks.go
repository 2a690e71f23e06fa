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

// A consumer's gateways let a peer reach networks outside the cluster. The peer sends to an alias of each network, so
// the original destination tells these connections from those to pods, even if a network contains the pod CIDR.

const dnsPort = 53

func sourceSet(peer int, f family) string   { return fmt.Sprintf("sources-%d-%s", peer, f.name) }
func excludedSet(peer int, f family) string { return fmt.Sprintf("excluded-%d-%s", peer, f.name) }

// planNetworks plans the access of a peer to this cluster's networks and DNS, and that of twins to the peer's networks.
func (p *planner) planNetworks(peer Peer, out *PacketPeer) {
	out.OpenTwins = peer.OpenTwins
	for _, n := range peer.TenantNetworks {
		out.TenantNetworks = append(out.TenantNetworks, TenantNetwork{n.Alias, slices.Concat(n.Except, p.hostsIn(n.Range))})
	}

	if !p.self.Gateway {
		return
	}

	for _, a := range p.topo.Answer {
		if peer.DNSPort != 0 {
			out.DNS = append(out.DNS, netip.AddrPortFrom(a, peer.DNSPort))
		}
	}

	if len(peer.Networks.Aliases) == 0 {
		return
	}

	out.Networks = peer.Networks
	out.Networks.Excluded = slices.Concat(peer.Networks.Excluded, p.topo.Pods)
	for _, a := range peer.Networks.Aliases {
		out.Networks.Excluded = append(out.Networks.Excluded, p.hostsIn(a.Range)...)
	}
}

// hostsIn returns the addresses of this cluster's nodes and API servers that are in a CIDR.
func (p *planner) hostsIn(cidr netip.Prefix) (out []netip.Prefix) {
	hosts := slices.Clone(p.topo.NodeIPs)
	for _, e := range p.topo.API.Endpoints {
		hosts = append(hosts, e.Addr())
	}
	for _, host := range hosts {
		if cidr.Contains(host) {
			out = append(out, netip.PrefixFrom(host, host.BitLen()))
		}
	}
	return out
}

func (b *tableBuilder) addIntervalSet(name string, f family, cidrs []netip.Prefix) {
	b.addSet(&nftables.Set{Name: name, KeyType: f.keyType(), Interval: true}, f.intervalElements(cidrs, nil))
}

// matchCIDR matches packets whose address, as load reads it, is in a CIDR.
func (f family) matchCIDR(load expr.Any, cidr netip.Prefix) []expr.Any {
	return append(f.match(), load,
		&expr.Range{Op: expr.CmpOpEq, Register: 1, FromData: cidr.Masked().Addr().AsSlice(), ToData: lastAddr(cidr).AsSlice()})
}

func familyOf(a netip.Addr) family {
	if a.Is4() {
		return families()[0]
	}
	return families()[1]
}

// addNetworkFilter adds to a peer's chain the rules for its connections to networks and to the DNS forwarder.
func (b *tableBuilder) addNetworkFilter(c *nftables.Chain, peer int, p PacketPeer) {
	for _, server := range p.DNS {
		f := familyOf(server.Addr())
		for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			b.addRule(c, f.match(), matchProtocol(protocol), matchPort(server.Port()),
				[]expr.Any{f.loadDestination(1), equal(server.Addr().AsSlice()), accept()})
		}
	}

	if len(p.Networks.Aliases) == 0 {
		return
	}

	chain := b.addChain(fmt.Sprintf("networks-%d", peer), "", nil, 0)
	for _, a := range p.Networks.Aliases {
		b.addRule(c, matchOriginalDst(a.As), jumpTo(chain.Name))
	}

	for _, f := range families() {
		b.addIntervalSet(sourceSet(peer, f), f, p.Remote)
		b.addIntervalSet(excludedSet(peer, f), f, p.Networks.Excluded)
		b.countAndDrop(chain, refusedCounter(peer), f.match(), []expr.Any{f.loadDestination(1), lookup(excludedSet(peer, f))})
		b.countAndDrop(chain, refusedCounter(peer), f.match(), []expr.Any{f.loadDestination(1), lookupFamily("remote", f)})
	}

	for _, allowed := range p.Networks.Allowed {
		f := familyOf(allowed.CIDR.Addr())
		b.addRule(chain, f.matchCIDR(f.loadDestination(1), allowed.CIDR), matchProtocol(allowed.Protocol), []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
			&expr.Range{Op: expr.CmpOpEq, Register: 1,
				FromData: binaryutil.BigEndian.PutUint16(allowed.First), ToData: binaryutil.BigEndian.PutUint16(allowed.Last)},
			accept(),
		})
	}
	b.countAndDrop(chain, refusedCounter(peer))
}

// dropNetworksAtInput keeps peers from the addresses of this node that Kubernetes does not know, such as a virtual IP.
func (b *tableBuilder) dropNetworksAtInput(c *nftables.Chain) {
	for i, p := range b.packets.Peers {
		for _, a := range p.Networks.Aliases {
			f := familyOf(a.As.Addr())
			b.countAndDrop(c, refusedCounter(i), matchOriginalDst(a.As), []expr.Any{f.loadSource(1), lookup(sourceSet(i, f))})
		}
	}
}

// addNetworkNAT translates the aliases of networks back and masquerades the connections. It also redirects DNS queries.
func (b *tableBuilder) addNetworkNAT(dnat, snat *nftables.Chain) {
	for i, p := range b.packets.Peers {
		for _, a := range p.Networks.Aliases {
			f := familyOf(a.As.Addr())
			b.addRule(dnat, f.matchCIDR(f.loadDestination(1), a.As), []expr.Any{f.loadSource(1), lookup(sourceSet(i, f))},
				f.prefixNAT(expr.NATTypeDestNAT, a.Range))
			b.addRule(snat, matchOriginalDst(a.As), []expr.Any{f.loadSource(1), lookup(sourceSet(i, f)), &expr.Masq{}})
		}

		for _, server := range p.DNS {
			b.addDNSRedirect(dnat, p.API, server)
		}
	}
}

func (b *tableBuilder) addDNSRedirect(dnat *nftables.Chain, api netip.Addr, server netip.AddrPort) {
	f := familyOf(server.Addr())
	if !api.IsValid() || !f.has(api) {
		return
	}

	for _, device := range b.packets.Devices {
		for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			b.addRule(dnat, fromLink(device), f.match(), matchProtocol(protocol), matchPort(dnsPort), []expr.Any{
				f.loadDestination(1), equal(api.AsSlice()),
				&expr.Immediate{Register: 1, Data: server.Addr().AsSlice()},
				&expr.Immediate{Register: 2, Data: binaryutil.BigEndian.PutUint16(server.Port())},
				&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.proto), RegAddrMin: 1, RegProtoMin: 2},
			})
		}
	}
}

// keepNetworkRepliesHere exempts the replies from networks and from the DNS forwarder from slot marking, so that they
// leave by this gateway. Their source is not yet translated back to the alias, so the flow hash could select a
// different slot than it did for the request.
func (b *tableBuilder) keepNetworkRepliesHere(flows *nftables.Chain) {
	for _, p := range b.packets.Peers {
		for _, a := range p.Networks.Aliases {
			b.addRule(flows, matchOriginalDst(a.As), []expr.Any{accept()})
		}
		for _, server := range p.DNS {
			f := familyOf(server.Addr())
			b.addRule(flows, f.match(), []expr.Any{f.loadSource(1), equal(server.Addr().AsSlice()), accept()})
		}
	}
}

// revokedNetworks returns the aliases of the networks to which a peer's access has been reduced, so that their
// conntrack entries can be deleted. Connections that are still allowed resume with the client's next packet.
func revokedNetworks(before, after []PacketPeer) (out []netip.Prefix) {
	for _, old := range before {
		var now Networks
		if i := slices.IndexFunc(after, func(p PacketPeer) bool { return p.Name == old.Name }); i >= 0 {
			now = after[i].Networks
		}

		for _, a := range old.Networks.Aliases {
			lost := func(ports NetworkPorts) bool {
				return ports.CIDR.Overlaps(a.Range) && !slices.Contains(now.Allowed, ports)
			}
			if !slices.Contains(now.Aliases, a) || slices.ContainsFunc(old.Networks.Allowed, lost) {
				out = append(out, a.As)
			}
		}
	}

	return out
}
