//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
)

func externalPortSet(peer int, f family) string { return fmt.Sprintf("doors-%d-%s", peer, f.name) }
func portSet(peer int, f family) string         { return fmt.Sprintf("ports-%d-%s", peer, f.name) }
func pingSet(peer int, f family) string         { return fmt.Sprintf("pings-%d-%s", peer, f.name) }

// allowPodPorts accepts a peer's connections to the given pod ports. It also accepts ICMP to those pods, for
// troubleshooting.
func (b *tableBuilder) allowPodPorts(c *nftables.Chain, peer int, ports []AllowedPort) {
	b.allowPorts(c, portSet, peer, ports)
	for _, f := range families() {
		b.addSet(&nftables.Set{Name: pingSet(peer, f), KeyType: f.keyType()}, f.addrElements(addressesOf(ports)))
		b.addRule(c, f.match(), matchProtocol(f.icmp()), []expr.Any{f.loadDestination(1), lookup(pingSet(peer, f)), accept()})
	}
}

func addressesOf(ports []AllowedPort) []netip.Addr {
	out := make([]netip.Addr, len(ports))
	for i, d := range ports {
		out[i] = d.Addr
	}
	return out
}

// allowPorts creates one set per family, even if it is empty, and accepts connections to the ports in it.
func (b *tableBuilder) allowPorts(c *nftables.Chain, name func(peer int, f family) string, peer int, ports []AllowedPort) {
	for _, f := range families() {
		b.addSet(f.newPortSet(name(peer, f)), f.portElements(ports))
	}
	b.acceptPortSets(c, name(peer, families()[0]), name(peer, families()[1]))
}

// acceptPortSets accepts connections to the ports in two sets: the first for IPv4, the second for IPv6.
func (b *tableBuilder) acceptPortSets(c *nftables.Chain, sets ...string) {
	for i, f := range families() {
		b.addRule(c, f.match(), f.loadPortKey(), []expr.Any{lookup(sets[i]), accept()})
	}
}

// loadPortKey loads a packet's destination address, protocol and port into register 1, as the key of a port set.
func (f family) loadPortKey() []expr.Any {
	return []expr.Any{
		f.loadDestination(1), &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: f.secondRegister()},
		&expr.Payload{DestRegister: f.secondRegister() + 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
	}
}

// newPortSet returns a set whose key is an address, a protocol and a port.
func (f family) newPortSet(name string) *nftables.Set {
	key := nftables.MustConcatSetType(f.keyType(), nftables.TypeInetProto, nftables.TypeInetService)
	return &nftables.Set{Table: tunnelTable(), Name: name, KeyType: key, Concatenation: true}
}

func (f family) portElements(ports []AllowedPort) []nftables.SetElement {
	var out []nftables.SetElement
	for _, d := range ports {
		if f.has(d.Addr) { // each part of a key is padded to 32 bits
			key := append(d.Addr.AsSlice(), d.Protocol, 0, 0, 0)
			out = append(out, nftables.SetElement{Key: append(append(key, binaryutil.BigEndian.PutUint16(d.Port)...), 0, 0)})
		}
	}
	return uniqueElements(out)
}

// externalAddrElements returns the addresses of the external endpoints (Doors) of all peers.
func (f family) externalAddrElements(peers []PacketPeer) []nftables.SetElement {
	var out []nftables.SetElement
	for _, p := range peers {
		for _, d := range p.Doors {
			if f.has(d.Addr) {
				out = append(out, nftables.SetElement{Key: d.Addr.AsSlice()})
			}
		}
	}
	return uniqueElements(out)
}
