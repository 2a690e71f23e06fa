//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// These verdict maps lead from an address of a peer to the chain that translates local addresses for that peer.
const (
	toAliasMap   = "to-alias"
	fromAliasMap = "from-alias"
)

func aliasChain(verdictMap string, peer int) string { return fmt.Sprintf("%s-%d", verdictMap, peer) }

// dispatch takes the verdict that a map has for register 1.
func dispatch(verdictMap string) expr.Any {
	return &expr.Lookup{SourceRegister: 1, SetName: verdictMap, IsDestRegSet: true}
}

// addAliasChains adds the chains that translate between local CIDRs and their aliases in each peer, and their maps.
func (b *tableBuilder) addAliasChains() {
	peers := slices.Clone(b.packets.Peers)
	owner := map[netip.Prefix]int{}
	var remote []netip.Prefix
	for i := range peers {
		peers[i].Translate = address.MergeAliases(peers[i].Translate) // the kernel rejects overlapping map entries
		b.addAliasRules(i, peers[i])

		for _, cidr := range peers[i].Remote {
			remote = append(remote, cidr)
			owner[cidr] = i
		}
	}

	for _, f := range families() {
		for _, name := range []string{toAliasMap, fromAliasMap} {
			elements := f.intervalElements(remote, func(cidr netip.Prefix, e *nftables.SetElement) {
				e.VerdictData = &expr.Verdict{Kind: expr.VerdictJump, Chain: aliasChain(name, owner[cidr])}
			})
			b.addSet(&nftables.Set{Name: name + f.name, IsMap: true, Interval: true, KeyType: f.keyType(), DataType: nftables.TypeVerdict}, elements)
		}

		// No rule uses this map. The next agent, of any version, reads it to learn which conntrack entries are still right.
		pair := nftables.MustConcatSetType(f.keyType(), f.keyType())
		b.addSet(&nftables.Set{Name: "out" + f.name, IsMap: true, Interval: true, Concatenation: true, KeyType: pair, DataType: pair},
			f.natElements(peers))
	}
}

// addAliasRules adds the chains of one peer. The CIDRs in p.Opened are only destinations of its connections, so they need
// no SNAT.
func (b *tableBuilder) addAliasRules(peer int, p PacketPeer) {
	snat := b.addChain(aliasChain(toAliasMap, peer), "", nil, 0)
	for _, a := range p.Translate {
		f := familyOf(a.Range.Addr())
		b.addRule(snat, f.matchCIDR(f.loadSource(1), a.Range), f.prefixNAT(expr.NATTypeSourceNAT, a.As))
	}

	destinations := slices.Clone(p.Translate)
	for _, o := range p.Opened {
		destinations = append(destinations, o.Translate...)
	}

	dnat := b.addChain(aliasChain(fromAliasMap, peer), "", nil, 0)
	for _, a := range destinations {
		f := familyOf(a.Range.Addr())
		b.addRule(dnat, f.matchCIDR(f.loadDestination(1), a.As), f.prefixNAT(expr.NATTypeDestNAT, a.Range))
	}
}

// natElements returns the elements that map a peer's CIDR and a local CIDR to the alias of the latter.
func (f family) natElements(peers []PacketPeer) []nftables.SetElement {
	var out []nftables.SetElement
	for _, p := range peers {
		for _, remote := range p.Remote {
			for _, a := range p.Translate {
				if f.has(remote.Addr()) && f.has(a.Range.Addr()) {
					out = append(out, natElement(remote, a.Range, a.As))
				}
			}
		}
	}
	return out
}

func natElement(a, b, value netip.Prefix) nftables.SetElement {
	return nftables.SetElement{
		Key:    slices.Concat(a.Masked().Addr().AsSlice(), b.Masked().Addr().AsSlice()),
		KeyEnd: slices.Concat(lastAddr(a).AsSlice(), lastAddr(b).AsSlice()),
		Val:    slices.Concat(value.Masked().Addr().AsSlice(), lastAddr(value).AsSlice()),
	}
}
