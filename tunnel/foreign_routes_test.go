//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// TestOwnMachinesStayReachable: a peer that is to be seen as the network of our own nodes takes none of their packets, and what else
// it has works.
func TestOwnMachinesStayReachable(t *testing.T) {
	w := newWorld(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(real, 1)
	a, b := w.clusters[0], w.clusters[1]
	nodes := netip.PrefixFrom(a.nodeAddr(0), 24).Masked()
	for j, n := range a.nodes {
		topo := a.at(j)
		topo.Peers[0].Remote = append(topo.Peers[0].Remote, address.Alias{Range: nodes, As: nodes})
		n.set(topo)
	}
	for j, n := range a.nodes {
		var got string
		if n.ask("ping "+a.nodeAddr(1-j).String(), &got); got != "echo" {
			t.Errorf("node %d does not reach the other: %s", j, got)
		}
		if got := a.pods[j].call(probeCall{"tcp", netip.AddrPortFrom(b.podAddr(1), podPort), 10, false}); got != a.podAddr(j).String() {
			t.Errorf("pod %d no longer reaches the peer: %s", j, got)
		}
		var r report.Tunnel
		n.ask("report", &r)
		if len(r.LeftOut) != 1 || r.LeftOut[0].Range != nodes || r.LeftOut[0].Peer != b.id {
			t.Errorf("node %d says that it left out %v", j, r.LeftOut)
		}
	}
}

// TestForeignRoutes: those of others count, in whatever table; those of ours, and the default route, do not.
func TestForeignRoutes(t *testing.T) {
	w := newWorld(t, "10.1.0.0/16", "10.2.0.0/16")
	n := w.clusters[0].nodes[0]
	look := func() []netip.Prefix {
		var out []netip.Prefix
		n.ask("foreign", &out)
		return out
	}
	before := look()
	w.join(real, 1)
	if after := look(); !slices.Equal(before, after) {
		t.Errorf("a tunnel of ours makes routes of others: %v, before %v", after, before)
	}
	if slices.ContainsFunc(before, func(p netip.Prefix) bool { return p.Bits() == 0 }) {
		t.Errorf("the default route is among %v", before)
	}
	for _, command := range []string{
		"ip route add 10.101.77.0/24 via 192.168.10.1", "ip route add 100.64.9.9 via 192.168.10.1 table 52", "ip route add blackhole 172.20.0.0/16",
		"ip address add 10.50.0.1/32 dev lo", "ip -6 route add fd00:77::/48 via fd99:0::b",
	} {
		if out := n.command(strings.Fields(command)...); out != "" {
			t.Fatalf("%s: %s", command, out)
		}
	}
	after := look()
	for _, want := range []string{"10.101.77.0/24", "100.64.9.9/32", "172.20.0.0/16", "10.50.0.1/32", "fd00:77::/48"} {
		if !slices.Contains(after, netip.MustParsePrefix(want)) {
			t.Errorf("%s is not among %v", want, after)
		}
	}
}
