//go:build linux

package main

import (
	"fmt"
	"net/netip"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/tunnel"
)

const (
	underlayMTU   = 1500
	innerMTU      = underlayMTU - 60 // WireGuard over IPv4
	wireguardPort = 51820
	bareLink      = "wg0"
	keepalive     = 25 * time.Second
)

// cluster is one end of the tunnel: a gateway with a pod, and optionally an ordinary node with another pod.
type cluster struct {
	id       string
	key      wgtypes.Key
	nodes    []netip.Addr // the first is the gateway
	podCIDR  netip.Prefix // a /16, a /24 per node
	nodeCIDR netip.Prefix
	// The aliases under which the other cluster sees the two CIDRs.
	podCIDRAlias, nodeCIDRAlias netip.Prefix
}

// newClusters returns the two clusters. With overlap they have the same pod CIDR. Node CIDRs are always translated.
func newClusters(overlap bool) ([2]cluster, error) {
	var out [2]cluster
	for i := range out {
		key, err := wgtypes.GeneratePrivateKey()
		if err != nil {
			return out, fmt.Errorf("generate key: %w", err)
		}

		c := cluster{
			id: fmt.Sprintf("cluster-%d", i), key: key,
			podCIDR:       netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(1 + i)}), 16),
			nodeCIDR:      netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 168, byte(10 + i)}), 24),
			nodeCIDRAlias: netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64, byte(10 + i)}), 24),
		}

		c.podCIDRAlias = c.podCIDR
		if overlap {
			c.podCIDR = netip.MustParsePrefix("10.1.0.0/16")
			c.podCIDRAlias = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(101 + i)}), 16)
		}

		c.nodes = []netip.Addr{hostAddr(c.nodeCIDR, 10)}
		out[i] = c
	}

	return out, nil
}

func hostAddr(p netip.Prefix, n byte) netip.Addr {
	a := p.Addr().As4()
	a[3] = n
	return netip.AddrFrom4(a)
}

// nodePodCIDR returns a node's part of the pod CIDR.
func (c cluster) nodePodCIDR(node int) netip.Prefix {
	a := c.podCIDR.Addr().As4()
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{a[0], a[1], byte(node)}), 24)
}

func (c cluster) podAddr(node int) netip.Addr { return hostAddr(c.nodePodCIDR(node), 9) }

// podAlias returns the address under which the other cluster sees the pod on a node.
func (c cluster) podAlias(node int) netip.Addr {
	a := c.podCIDRAlias.Addr().As4()
	return netip.AddrFrom4([4]byte{a[0], a[1], byte(node), 9})
}

func (c cluster) nodeAlias(node int) netip.Addr {
	return hostAddr(c.nodeCIDRAlias, c.nodes[node].As4()[3])
}

// topology returns the Topology for node self of c, whose gateway has a tunnel to remote.
func (c cluster) topology(remote cluster, self int) tunnel.Topology {
	name := func(node int) string { return fmt.Sprintf("node-%d", node) }
	t := tunnel.Topology{
		ClusterID: c.id, Self: name(self), Port: wireguardPort, Pods: []netip.Prefix{c.podCIDR}, NodeRanges: []netip.Prefix{c.nodeCIDR},
		Slots: []tunnel.Slot{{Holder: name(0)}},
	}
	if self == 0 {
		t.Slots[0].PrivateKey = c.key
	}

	for i, addr := range c.nodes {
		t.Nodes = append(t.Nodes, tunnel.Node{Name: name(i), Addrs: []netip.Addr{addr}, Gateway: i == 0, PodCIDRs: []netip.Prefix{c.nodePodCIDR(i)}})
	}

	t.Peers = []tunnel.Peer{{
		Name: remote.id, ClusterID: remote.id, MTU: innerMTU,
		Slots:  []tunnel.PeerSlot{{PublicKey: remote.key.PublicKey(), Endpoint: netip.AddrPortFrom(remote.nodes[0], wireguardPort)}},
		Remote: []address.Alias{{Range: remote.podCIDR, As: remote.podCIDRAlias}, {Range: remote.nodeCIDR, As: remote.nodeCIDRAlias}},
		Local:  []address.Alias{{Range: c.podCIDR, As: c.podCIDRAlias}, {Range: c.nodeCIDR, As: c.nodeCIDRAlias}},
		// Include the node's own address so that gateways can be measured. In production no peer may reach it.
		Reachable: []netip.Addr{c.podAddr(self), c.nodes[self]},
	}}
	return t
}

// inactivePeers returns n fully configured peers that send no traffic.
func (c cluster) inactivePeers(n int) ([]tunnel.Peer, error) {
	peers := make([]tunnel.Peer, 0, n)
	for i := range n {
		key, err := wgtypes.GeneratePrivateKey()
		if err != nil {
			return nil, fmt.Errorf("generate key: %w", err)
		}

		id := fmt.Sprintf("silent-%d", i)
		p := tunnel.Peer{
			Name: id, ClusterID: id, MTU: innerMTU, Slots: []tunnel.PeerSlot{{PublicKey: key.PublicKey()}},
			Remote: []address.Alias{
				{Range: c.podCIDR, As: netip.PrefixFrom(netip.AddrFrom4([4]byte{byte(20 + i/64), byte(4 * (i % 64))}), 16)},
				{Range: c.nodeCIDR, As: netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 65, byte(i)}), 24)},
			},
			Local: []address.Alias{
				{Range: c.podCIDR, As: netip.PrefixFrom(netip.AddrFrom4([4]byte{99, byte(i)}), 16)},
				{Range: c.nodeCIDR, As: netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 66, byte(i)}), 24)},
			},
		}

		for j := range 10 {
			p.Reachable = append(p.Reachable, hostAddr(c.nodePodCIDR(0), byte(20+j)))
		}
		peers = append(peers, p)
	}

	return peers, nil
}
