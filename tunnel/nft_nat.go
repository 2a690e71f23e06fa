//go:build linux

package tunnel

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// addNATChains adds the NAT rules. Each node translates the addresses of its own pods, before the cluster's own NAT.
func (b *tableBuilder) addNATChains() {
	dnat := b.addChain("translate-in", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, -105)
	snat := b.addChain("translate-out", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, 95)
	b.addAliasChains()
	b.addNetworkNAT(dnat, snat)
	for _, f := range families() {
		for _, device := range b.packets.Devices {
			b.addAPIServerDNAT(dnat, f, device)
		}

		b.addRule(dnat, f.match(), []expr.Any{f.loadSource(1), dispatch(fromAliasMap + f.name)})
		b.addRule(snat, f.match(), []expr.Any{f.loadSource(1), lookupFamily("remote", f), f.loadDestination(1), lookupFamily("endpoints", f)},
			b.matchAPIPort(), jumpTo(masqueradeAPIChain))

		asNode := []expr.Any{
			f.loadDestination(1), &expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: "node" + f.name},
			&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.proto), RegAddrMin: 1},
		}
		toExternal := []expr.Any{f.loadSource(1), lookupFamily("remote", f), f.loadDestination(1), lookupFamily("machines", f)}
		b.addRule(snat, f.match(), toExternal, asNode) // pods of another peer
		b.addRule(snat, f.match(), toExternal, []expr.Any{&expr.Masq{}})
		if b.packets.Uplink != "" { // an external client may be in the nodes' subnet, and must not be translated like a pod
			b.addRule(snat, f.match(), fromLink(b.packets.Uplink), matchMasqueradeMark(), asNode)
		}

		b.addRule(snat, f.match(), []expr.Any{f.loadDestination(1), dispatch(toAliasMap + f.name)})

		b.addRule(snat, f.match(), matchMasqueradeMark(), asNode)
		// SNAT to the same address, so that a later rule of the CNI plugin cannot masquerade the packet.
		keep := []expr.Any{f.loadSource(1), &expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.proto), RegAddrMin: 1}}
		b.addRule(snat, f.match(), []expr.Any{f.loadSource(1), lookupFamily("remote", f)}, keep)
		b.addRule(snat, f.match(), []expr.Any{f.loadDestination(1), lookupFamily("remote", f)}, keep)
	}
}

// nodeAliasElements maps each peer's CIDRs to the address at which that peer sees this node. External traffic that
// arrives through a NodePort or load balancer gets this source address, so that replies take the same path back.
func (b *tableBuilder) nodeAliasElements(f family) []nftables.SetElement {
	i := slices.IndexFunc(b.packets.Self, f.has)
	if i < 0 {
		return nil
	}

	nodeAlias := map[netip.Prefix]netip.Addr{}
	var cidrs []netip.Prefix
	for _, p := range b.packets.Peers {
		as := b.packets.Self[i]
		for _, a := range p.Translate {
			if mapped, ok := address.Map(as, a.Range, a.As); ok {
				as = mapped
				break
			}
		}

		for _, r := range p.Remote {
			cidrs = append(cidrs, r)
			nodeAlias[r] = as
		}
	}

	return f.intervalElements(cidrs, func(r netip.Prefix, e *nftables.SetElement) { e.Val = nodeAlias[r].AsSlice() })
}

// The chains that addAPIServerChains adds.
const (
	acceptAPIChain     = "accept-api"
	masqueradeAPIChain = "masquerade-api"
)

// addAPIServerChains adds the chains that accept and masquerade the connections to an alias of this cluster's API server.
// Connections made directly to a node that runs the API server return: peers may not reach anything else that listens
// there.
func (b *tableBuilder) addAPIServerChains() {
	accepting := b.addChain(acceptAPIChain, "", nil, 0)
	masquerading := b.addChain(masqueradeAPIChain, "", nil, 0)

	added := map[netip.Addr]bool{}
	for _, p := range b.packets.Peers {
		if !p.API.IsValid() || added[p.API] {
			continue
		}

		added[p.API] = true
		toAlias := matchOriginalDst(netip.PrefixFrom(p.API, p.API.BitLen()))
		b.addRule(accepting, toAlias, []expr.Any{accept()})
		b.addRule(masquerading, toAlias, []expr.Any{&expr.Masq{}})
	}
}

// matchAPIPort matches TCP connections whose port before DNAT is that of the API server's Service.
func (b *tableBuilder) matchAPIPort() []expr.Any {
	return append(matchProtocol(unix.IPPROTO_TCP),
		&expr.Ct{Key: expr.CtKeyPROTODST, Register: 1}, equal(binaryutil.BigEndian.PutUint16(b.packets.APIPort)))
}

func lookupFamily(name string, f family) expr.Any { return lookup(name + f.name) }

// addAPIServerDNAT translates each connection to the API server to a random one of its endpoints.
func (b *tableBuilder) addAPIServerDNAT(c *nftables.Chain, f family, device string) {
	var endpoints []netip.AddrPort
	for _, e := range b.packets.API {
		if f.has(e.Addr()) {
			endpoints = append(endpoints, e)
		}
	}

	for i, e := range endpoints {
		var chance []expr.Any
		if rest := len(endpoints) - i; rest > 1 {
			chance = []expr.Any{&expr.Numgen{Register: 1, Modulus: uint32(rest), Type: unix.NFT_NG_RANDOM}, equal(make([]byte, 4))}
		}

		b.addRule(c, fromLink(device), f.match(), matchProtocol(unix.IPPROTO_TCP), matchPort(b.packets.APIPort),
			[]expr.Any{f.loadDestination(1), lookupFamily("api", f)}, chance, []expr.Any{
				&expr.Immediate{Register: 1, Data: e.Addr().AsSlice()},
				&expr.Immediate{Register: 2, Data: binaryutil.BigEndian.PutUint16(e.Port())},
				&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.proto), RegAddrMin: 1, RegProtoMin: 2},
			})
	}
}
