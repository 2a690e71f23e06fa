//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
)

// A twin may address a Service by its cluster IP at home, which it got from a file or from home's API server. If the
// Service's copy has a different cluster IP here, the destination of such packets is rewritten to that IP, and the
// source of the replies is rewritten back. The rewrite is stateless, because conntrack translates a connection only
// once, and the cluster's own Service DNAT still has to follow.

// homeAddressMark marks connections to a home cluster IP, and briefly their packets. It is the bit next to markMask.
const homeAddressMark = 0x80

const (
	priorityBeforeConntrack = -310 // conntrack is at -200
	priorityAfterConntrack  = -150
	priorityAfterSNAT       = 300 // SNAT is at 100
)

func twinSet(peer int, f family) string    { return fmt.Sprintf("twins-%d-%s", peer, f.name) }
func serviceMap(peer int, f family) string { return fmt.Sprintf("services-%d-%s", peer, f.name) }
func replyMap(peer int, f family) string   { return fmt.Sprintf("answers-%d-%s", peer, f.name) }

// addHomeAddressChains adds the chains that rewrite home cluster IPs, if any peer has such Services.
func (b *tableBuilder) addHomeAddressChains() {
	needed := false
	for i, p := range b.packets.Peers {
		if len(p.Services) == 0 {
			continue
		}

		needed = true
		for _, f := range families() {
			toLocal, toHome := f.serviceElements(p.Services)
			b.addSet(&nftables.Set{Name: twinSet(i, f), KeyType: f.keyType()}, f.addrElements(p.Twins))
			b.addSet(&nftables.Set{Name: serviceMap(i, f), IsMap: true, KeyType: f.keyType(), DataType: f.keyType()}, toLocal)
			b.addSet(&nftables.Set{Name: replyMap(i, f), IsMap: true, KeyType: f.keyType(), DataType: f.keyType()}, toHome)
		}
	}

	if !needed {
		return
	}

	requests := b.addChain("home-addresses", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, priorityBeforeConntrack)
	connections := b.addChain("home-connections", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, priorityAfterConntrack)
	replies := b.addChain("home-answers", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, priorityAfterSNAT)
	b.addRule(connections, matchHomeMark(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}), setHomeMark(
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, &expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true}, true),
		setHomeMark(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
			&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true}, false))

	for i, p := range b.packets.Peers {
		if len(p.Services) == 0 {
			continue
		}

		for _, f := range families() {
			b.addRule(requests, f.match(), []expr.Any{f.loadSource(1), lookup(twinSet(i, f)), f.loadDestination(1),
				&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: serviceMap(i, f)}, f.storeAddress(f.daddr)},
				setHomeMark(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
					&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true}, true))
			b.addRule(replies, f.match(), matchHomeMark(&expr.Ct{Key: expr.CtKeyMARK, Register: 1}),
				[]expr.Any{f.loadDestination(1), lookup(twinSet(i, f)), f.loadSource(1),
					&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: replyMap(i, f)}, f.storeAddress(f.saddr)})
		}
	}
}

// serviceElements returns the map elements from home cluster IPs to local ones, and the reverse.
func (f family) serviceElements(services []ServiceAddress) (toLocal, toHome []nftables.SetElement) {
	element := func(from, to netip.Addr) nftables.SetElement {
		return nftables.SetElement{Key: from.AsSlice(), Val: to.AsSlice()}
	}
	for _, s := range services {
		if f.has(s.Home) {
			toLocal = append(toLocal, element(s.Home, s.Here))
			toHome = append(toHome, element(s.Here, s.Home))
		}
	}
	return uniqueElements(toLocal), uniqueElements(toHome)
}

// storeAddress writes register 1 to the address at the given header offset, and updates the checksums.
func (f family) storeAddress(offset uint32) expr.Any {
	const pseudoHeader = 1 // NFT_PAYLOAD_L4CSUM_PSEUDOHDR: TCP, UDP and ICMPv6 checksums cover the addresses
	out := &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset,
		Len: f.size, CsumFlags: pseudoHeader,
	}
	if f.size == 4 {
		out.CsumType = expr.CsumTypeInet
		out.CsumOffset = 10
	}
	return out
}

// matchHomeMark matches if the mark that load reads has homeAddressMark.
func matchHomeMark(load expr.Any) []expr.Any {
	return []expr.Any{
		load,
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(homeAddressMark),
			Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
	}
}

// setHomeMark sets or clears homeAddressMark and preserves the other bits.
func setHomeMark(load, store expr.Any, set bool) []expr.Any {
	bit := uint32(0)
	if set {
		bit = homeAddressMark
	}
	return []expr.Any{
		load,
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(^uint32(homeAddressMark)), Xor: binaryutil.NativeEndian.PutUint32(bit)},
		store,
	}
}
