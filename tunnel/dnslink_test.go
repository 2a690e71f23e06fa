//go:build linux

package tunnel

import (
	"net/netip"
	"slices"
	"testing"
)

// TestPlan_DNSLink checks that a node has its DNS addresses only while it has a peer.
func TestPlan_DNSLink(t *testing.T) {
	addrs := []netip.Addr{netip.MustParseAddr("169.254.83.53"), netip.MustParseAddr("fd53::53")}
	topo := Topology{
		Self: "n1", Nodes: []Node{{Name: "n1", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
		Peers: []Peer{{Name: "west", ClusterID: "id-west"}}, Answer: addrs,
	}
	var lines []string
	for _, c := range Diff(Config{}, Plan(topo, 1500)) {
		lines = append(lines, c.String())
	}

	for _, want := range []string{
		"ip link add cni-spill-dns type bridge mtu 1500",
		"ip address add 169.254.83.53/32 dev cni-spill-dns", "ip address add fd53::53/128 dev cni-spill-dns",
	} {
		if !slices.Contains(lines, want) {
			t.Errorf("missing %q in %q", want, lines)
		}
	}

	topo.Peers = nil
	if c := Plan(topo, 1500); len(c.Links) != 0 {
		t.Errorf("got links %v without peers, want none", c.Links)
	}
}
