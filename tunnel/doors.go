//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
)

func doorSet(peer int, f family) string { return fmt.Sprintf("doors-%d-%s", peer, f.name) }
func portSet(peer int, f family) string { return fmt.Sprintf("ports-%d-%s", peer, f.name) }
func pingSet(peer int, f family) string { return fmt.Sprintf("pings-%d-%s", peer, f.name) }

// ports accepts connections of a peer to pods, each at its ports, and pings to these pods, by which people look for faults.
func (b *builder) ports(c *nftables.Chain, peer int, ports []Door) {
	b.doors(c, portSet, peer, ports)
	for _, f := range families() {
		b.set(&nftables.Set{Name: pingSet(peer, f), KeyType: f.keyType()}, f.reach(addressesOf(ports)))
		b.rule(c, f.is(), protocol(f.icmp()), []expr.Any{f.destination(1), in(pingSet(peer, f)), accept()})
	}
}

func addressesOf(ports []Door) []netip.Addr {
	out := make([]netip.Addr, len(ports))
	for i, d := range ports {
		out[i] = d.Addr
	}
	return out
}

// doors accepts connections of a peer to addresses, each at its port only. The set is there also when it is empty.
func (b *builder) doors(c *nftables.Chain, name func(peer int, f family) string, peer int, doors []Door) {
	for _, f := range families() {
		b.set(f.doorSet(name(peer, f)), f.doors(doors))
	}
	b.behind(c, name(peer, families()[0]), name(peer, families()[1]))
}

// behind accepts connections to what is in two sets of doors, of either family.
func (b *builder) behind(c *nftables.Chain, sets ...string) {
	for i, f := range families() {
		b.rule(c, f.is(), f.doorKey(), []expr.Any{in(sets[i]), accept()})
	}
}

// doorKey puts what a packet is for into register 1, as sets of doors have it.
func (f family) doorKey() []expr.Any {
	return []expr.Any{
		f.destination(1), &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: f.second()},
		&expr.Payload{DestRegister: f.second() + 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
	}
}

// doorSet is a set of addresses with a protocol and a port.
func (f family) doorSet(name string) *nftables.Set {
	key := nftables.MustConcatSetType(f.keyType(), nftables.TypeInetProto, nftables.TypeInetService)
	return &nftables.Set{Table: ourTable(), Name: name, KeyType: key, Concatenation: true}
}

func (f family) doors(doors []Door) []nftables.SetElement {
	var out []nftables.SetElement
	for _, d := range doors {
		if f.has(d.Addr) { // each part of a key fills whole words
			key := append(d.Addr.AsSlice(), d.Protocol, 0, 0, 0)
			out = append(out, nftables.SetElement{Key: append(append(key, binaryutil.BigEndian.PutUint16(d.Port)...), 0, 0)})
		}
	}
	return unique(out)
}

// machines are the addresses behind the doors of all peers.
func (f family) machines(peers []PacketPeer) []nftables.SetElement {
	var out []nftables.SetElement
	for _, p := range peers {
		for _, d := range p.Doors {
			if f.has(d.Addr) {
				out = append(out, nftables.SetElement{Key: d.Addr.AsSlice()})
			}
		}
	}
	return unique(out)
}
