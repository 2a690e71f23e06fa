//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// TestConflictingCIDRKeepsNodesReachable checks that a peer CIDR equal to the node subnet is not routed, and that the
// peer's other CIDRs still work.
func TestConflictingCIDRKeepsNodesReachable(t *testing.T) {
	w := newTestNetwork(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(aliasNodesOnly, 1)
	a := w.clusters[0]
	b := w.clusters[1]

	nodes := netip.PrefixFrom(a.nodeAddr(0), 24).Masked()
	for j, n := range a.nodes {
		topo := a.nodeTopology(j)
		topo.Peers[0].Remote = append(topo.Peers[0].Remote, address.Alias{Range: nodes, As: nodes})
		n.setTopology(topo)
	}

	for j, n := range a.nodes {
		var got string
		n.request("ping "+a.nodeAddr(1-j).String(), &got)
		if got != "echo" {
			t.Errorf("node %d does not reach the other node: %s", j, got)
		}
		if got := a.pods[j].call(probeRequest{"tcp", netip.AddrPortFrom(b.podAddr(1), podPort), 10, false}); got != a.podAddr(j).String() {
			t.Errorf("pod %d no longer reaches the peer: %s", j, got)
		}

		var r report.Tunnel
		n.request("report", &r)
		if len(r.LeftOut) != 1 || r.LeftOut[0].Range != nodes || r.LeftOut[0].Peer != b.id {
			t.Errorf("node %d reports LeftOut %v, want only the node subnet", j, r.LeftOut)
		}
	}
}

// TestForeignRoutes checks that routes in any table are listed, except the tunnel's own and the default route.
func TestForeignRoutes(t *testing.T) {
	w := newTestNetwork(t, "10.1.0.0/16", "10.2.0.0/16")
	n := w.clusters[0].nodes[0]
	listRoutes := func() []netip.Prefix {
		var out []netip.Prefix
		n.request("foreign", &out)
		return out
	}

	before := listRoutes()
	w.join(aliasNodesOnly, 1)
	if after := listRoutes(); !slices.Equal(before, after) {
		t.Errorf("the tunnel's routes are listed as foreign: got %v, want %v", after, before)
	}
	if slices.ContainsFunc(before, func(p netip.Prefix) bool { return p.Bits() == 0 }) {
		t.Errorf("the default route is among %v", before)
	}

	for _, command := range []string{
		"ip route add 10.101.77.0/24 via 192.168.10.1", "ip route add 100.64.9.9 via 192.168.10.1 table 52",
		"ip route add blackhole 172.20.0.0/16",
		"ip address add 10.50.0.1/32 dev lo", "ip -6 route add fd00:77::/48 via fd99:0::b",
	} {
		if out := n.command(strings.Fields(command)...); out != "" {
			t.Fatalf("%s: %s", command, out)
		}
	}

	after := listRoutes()
	for _, want := range []string{"10.101.77.0/24", "100.64.9.9/32", "172.20.0.0/16", "10.50.0.1/32", "fd00:77::/48"} {
		if !slices.Contains(after, netip.MustParsePrefix(want)) {
			t.Errorf("%s is not among %v", want, after)
		}
	}
}
