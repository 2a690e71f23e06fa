//go:build linux

package tunnel

import (
	"net/netip"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// word0 is the first 32-bit register. Registers 1 to 4 hold 16 bytes each, and word0+i is the i-th word of register 1.
const word0 = 8

// metaOutKind is NFT_META_OIFKIND in linux/netfilter/nf_tables.h: the kind of a packet's output link.
const metaOutKind expr.MetaKey = 27

// family describes the size and offsets of the addresses in an IPv4 or IPv6 header.
type family struct {
	name         string
	proto        byte // NFPROTO
	size         uint32
	saddr, daddr uint32
}

func families() [2]family {
	return [2]family{
		{"4", unix.NFPROTO_IPV4, 4, 12, 16},
		{"6", unix.NFPROTO_IPV6, 16, 8, 24},
	}
}

func (f family) has(a netip.Addr) bool { return a.Is4() == (f.size == 4) }

// icmp returns the protocol number of ICMP or ICMPv6.
func (f family) icmp() byte {
	if f.size == 4 {
		return unix.IPPROTO_ICMP
	}
	return unix.IPPROTO_ICMPV6
}

// match matches packets of the family.
func (f family) match() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, equal([]byte{f.proto})}
}

func (f family) loadSource(register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: f.saddr, Len: f.size}
}

func (f family) loadDestination(register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: f.daddr, Len: f.size}
}

// secondRegister returns the register that follows an address in register 1, for concatenations.
func (f family) secondRegister() uint32 { return word0 + f.size/4 }

func equal(value []byte) expr.Any {
	return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value}
}

func lookup(set string) expr.Any { return &expr.Lookup{SourceRegister: 1, SetName: set} }

func fromLink(name string) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, equal(linkName(name))}
}

func toLink(name string) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1}, equal(linkName(name))}
}

func linkName(name string) []byte {
	b := make([]byte, unix.IFNAMSIZ)
	copy(b, name)
	return b
}

func matchProtocol(number byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, equal([]byte{number})}
}

// matchPort matches the TCP or UDP destination port.
func matchPort(number uint16) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		equal(binaryutil.BigEndian.PutUint16(number)),
	}
}

// matchConntrack matches packets whose conntrack state or status has any of the bits.
func matchConntrack(key expr.CtKey, bits uint32) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: key, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(bits), Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
	}
}

// matchEstablished matches packets in conntrack state established or related, such as replies.
func matchEstablished() []expr.Any {
	return matchConntrack(expr.CtKeySTATE, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED)
}

// matchOriginalDst matches both directions of the connections whose destination before DNAT is in a CIDR.
//
// The destination must not be looked up in a set. NFT_CT_DST has no fixed length in family inet, and such a rule makes
// nft 1.0.6 abort, even when it changes another table. google/nftables v0.3.0 cannot encode NFT_CT_DST_IP, which has one.
func matchOriginalDst(cidr netip.Prefix) []expr.Any {
	return familyOf(cidr.Addr()).matchCIDR(&expr.Ct{Key: expr.CtKeyDST, Register: 1}, cidr)
}

// masqueradeMark is the mark with which kube-proxy, in every mode, requests masquerading.
const masqueradeMark = 0x4000

func matchMasqueradeMark() []expr.Any {
	mark := binaryutil.NativeEndian.PutUint32(masqueradeMark)
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: mark, Xor: make([]byte, 4)}, equal(mark),
	}
}

func accept() expr.Any { return &expr.Verdict{Kind: expr.VerdictAccept} }
func drop() expr.Any   { return &expr.Verdict{Kind: expr.VerdictDrop} }

func jumpTo(chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}}
}

// prefixNAT translates an address to the one in a CIDR that has the same host bits.
//
// The CIDR must not come from a map. nft 1.0.6 crashes on such a rule unless the map's values are marked as intervals,
// which google/nftables v0.3.0 cannot do.
func (f family) prefixNAT(kind expr.NATType, to netip.Prefix) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: 1, Data: to.Masked().Addr().AsSlice()}, &expr.Immediate{Register: 2, Data: lastAddr(to).AsSlice()},
		&expr.NAT{Type: kind, Family: uint32(f.proto), RegAddrMin: 1, RegAddrMax: 2, Prefix: true},
	}
}

// tcpSyn is the SYN flag (RFC 9293).
const tcpSyn = 0x02

// matchSYN matches TCP segments that have the SYN flag.
func matchSYN() []expr.Any {
	return append(matchProtocol(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 13, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{tcpSyn}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{0}})
}

// clampMSS lowers the MSS option of a SYN segment to fit the routes in both directions.
func clampMSS() []expr.Any {
	return []expr.Any{
		&expr.Rt{Register: 1, Key: expr.RtTCPMSS},
		&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 2, Size: 2},
		&expr.Exthdr{SourceRegister: 1, Type: 2, Offset: 2, Len: 2, Op: expr.ExthdrOpTcpopt},
	}
}

// flowHash loads the slot of a flow into register 1. It hashes the low bits of both addresses, which aliases preserve,
// in an order that both clusters agree on. Both directions of a flow therefore select the same slot in both clusters.
func (f family) flowHash(ports, first bool, slots int) []expr.Any {
	// the host bits of a /24, the smallest IPv4 CIDR that gets an alias
	low := f.size - 4
	mask := []byte{0, 0, 0, 0xff}
	if f.size == 16 {
		mask = []byte{0, 0, 0xff, 0xff}
	}

	local := uint32(word0)
	remote := uint32(word0 + 1)
	if !first {
		local, remote = remote, local
	}

	word := func(register, offset uint32) []expr.Any {
		return []expr.Any{
			&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset + low, Len: 4},
			&expr.Bitwise{SourceRegister: register, DestRegister: register, Len: 4, Mask: mask, Xor: make([]byte, 4)},
		}
	}

	out := append(word(local, f.saddr), word(remote, f.daddr)...)
	length := uint32(8)
	if ports {
		out = append(out,
			&expr.Payload{DestRegister: local + 2, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 2},
			&expr.Payload{DestRegister: remote + 2, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2})
		length = 16
	}

	return append(out, &expr.Hash{
		SourceRegister: word0, DestRegister: word0, Length: length, Modulus: uint32(slots), Seed: flowSeed, Type: expr.HashTypeJenkins,
	})
}

// flowSeed ("spil") must be the same in all clusters and all versions.
const flowSeed = 0x7370696c

// setSlotMark writes the slot into the markMask bits of the packet mark and preserves the other bits.
func setSlotMark(slot int) []expr.Any {
	native := binaryutil.NativeEndian.PutUint32
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Bitwise{
			SourceRegister: 1, DestRegister: 1, Len: 4,
			Mask: native(^uint32(markMask)), Xor: native(uint32(slot+1) << markShift),
		},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true},
	}
}
