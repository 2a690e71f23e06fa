//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
)

// A pod may know a Service by the address that it has at home: from a file, or from home's API. Where Services have other ranges here, packets of such
// pods for that address go to what stands for the Service here, and answers come from where they were sent. Both is done to each packet, outside of
// connection tracking, since that translates once only and the cluster's own translation of Services is still to come.

// byAddressMark is on connections that were made to an address of home, and for a moment on their packets: the bit beside those of markMask.
const byAddressMark = 0x80

const (
	beforeTracking = -310 // connection tracking is at -200
	afterTracking  = -150
	afterAll       = 300 // translations of sources are at 100
)

func twinSet(peer int, f family) string    { return fmt.Sprintf("twins-%d-%s", peer, f.name) }
func serviceMap(peer int, f family) string { return fmt.Sprintf("services-%d-%s", peer, f.name) }
func answerMap(peer int, f family) string  { return fmt.Sprintf("answers-%d-%s", peer, f.name) }

// homeAddresses makes the chains for that, if any peer has such Services.
func (b *builder) homeAddresses() {
	any := false
	for i, p := range b.p.Peers {
		if len(p.Services) == 0 {
			continue
		}
		any = true
		for _, f := range families() {
			there, back := f.serviceElements(p.Services)
			b.set(&nftables.Set{Name: twinSet(i, f), KeyType: f.keyType()}, f.reach(p.Twins))
			b.set(&nftables.Set{Name: serviceMap(i, f), IsMap: true, KeyType: f.keyType(), DataType: f.keyType()}, there)
			b.set(&nftables.Set{Name: answerMap(i, f), IsMap: true, KeyType: f.keyType(), DataType: f.keyType()}, back)
		}
	}
	if !any {
		return
	}
	to := b.chain("home-addresses", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, beforeTracking)
	noted := b.chain("home-connections", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, afterTracking)
	from := b.chain("home-answers", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, afterAll)
	b.rule(noted, marked(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}), mark(
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, &expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true}, true),
		mark(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}, &expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true}, false))
	for i, p := range b.p.Peers {
		if len(p.Services) == 0 {
			continue
		}
		for _, f := range families() {
			b.rule(to, f.is(), []expr.Any{f.source(1), in(twinSet(i, f)), f.destination(1),
				&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: serviceMap(i, f)}, f.write(f.daddr)},
				mark(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}, &expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true}, true))
			b.rule(from, f.is(), marked(&expr.Ct{Key: expr.CtKeyMARK, Register: 1}), []expr.Any{f.destination(1), in(twinSet(i, f)), f.source(1),
				&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: answerMap(i, f)}, f.write(f.saddr)})
		}
	}
}

// serviceElements are those of the maps from home's addresses to those here, and back.
func (f family) serviceElements(services []ServiceAddress) (there, back []nftables.SetElement) {
	element := func(from, to netip.Addr) nftables.SetElement {
		return nftables.SetElement{Key: from.AsSlice(), Val: to.AsSlice()}
	}
	for _, s := range services {
		if f.has(s.Home) {
			there, back = append(there, element(s.Home, s.Here)), append(back, element(s.Here, s.Home))
		}
	}
	return unique(there), unique(back)
}

// write puts register 1 where an address of the packet is, and corrects the checksums.
func (f family) write(offset uint32) expr.Any {
	const pseudoHeader = 1 // NFT_PAYLOAD_L4CSUM_PSEUDOHDR: those of TCP, UDP and ICMPv6 cover the addresses
	out := &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: f.size, CsumFlags: pseudoHeader,
	}
	if f.size == 4 {
		out.CsumType, out.CsumOffset = expr.CsumTypeInet, 10
	}
	return out
}

// marked narrows a rule to what has byAddressMark in what load gives.
func marked(load expr.Any) []expr.Any {
	return []expr.Any{
		load,
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(byAddressMark), Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
	}
}

// mark sets byAddressMark or takes it away, and leaves the other bits.
func mark(load, store expr.Any, set bool) []expr.Any {
	bit := uint32(0)
	if set {
		bit = byAddressMark
	}
	return []expr.Any{
		load,
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(^uint32(byAddressMark)), Xor: binaryutil.NativeEndian.PutUint32(bit)},
		store,
	}
}
