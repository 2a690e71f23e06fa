//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/tunnel/report"
)

// TestStrangers: a provider's own pods, and those of other tenants, do not reach a consumer; its own do, and everybody's answers pass.
func TestStrangers(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(real, 1)
	home, provider := w.clusters[0], w.clusters[1]
	guard := func(strangers ...int) {
		for j, n := range provider.nodes {
			topo := provider.at(j)
			topo.Peers[0].Guarded = true
			for _, i := range strangers {
				if i == j {
					topo.Peers[0].Strangers = []netip.Addr{provider.podAddr(i), provider.podAddr6(i)}
				}
			}
			n.set(topo)
		}
	}
	calls := func(i int, brief bool) (answers int) {
		for _, proto := range []string{"tcp", "udp", "icmp"} {
			for _, to := range []netip.Addr{home.podAddr(0), home.podAddr(1), home.podAddr6(0)} {
				if got := provider.pods[i].call(probeCall{proto, netip.AddrPortFrom(to, podPort), 10, brief}); !strings.HasPrefix(got, "error") {
					answers++
				}
			}
		}
		return answers
	}
	guard(0, 1)
	for i := range provider.pods { // on the gateway, and on the other node
		if got := calls(i, true); got != 0 {
			t.Errorf("the stranger on node %d gets %d answers", i, got)
		}
		if got := home.pods[0].call(probeCall{"tcp", netip.AddrPortFrom(provider.podAddr(i), podPort), 3000, false}); strings.HasPrefix(got, "error") {
			t.Errorf("the answer of the stranger on node %d does not pass: %s", i, got)
		}
		var r report.Tunnel
		refused := uint64(0)
		provider.nodes[i].ask("report", &r)
		for _, c := range r.Refused {
			if c.Peer == home.id {
				refused += c.Packets
			}
		}
		if refused == 0 {
			t.Errorf("node %d counts no packet of the stranger: %+v", i, r.Refused)
		}
	}
	guard(0)
	const all = 9
	if own, other := calls(1, false), calls(0, true); own != all || other != 0 {
		t.Errorf("the peer's own pod gets %d answers of %d, the stranger %d", own, all, other)
	}
}

// TestOwnNetwork: a pod cannot send packets that count as another node's.
func TestOwnNetwork(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(real, 1)
	c := w.clusters[0]
	count := func(node int) (packets uint64) {
		var r report.Tunnel
		c.nodes[node].ask("report", &r)
		for _, refused := range r.Refused {
			if refused.Peer == "" {
				packets += refused.Packets
			}
		}
		return packets
	}
	for _, flat := range []bool{false, true} {
		if flat { // pods have no range of their own
			topo := c.at(0)
			topo.Pods, topo.Told = nil, true
			c.nodes[0].set(topo)
		}
		before := count(0)
		for j := range c.nodes { // its own node, and another one: the node of the pod drops both
			c.pods[0].call(probeCall{"udp", netip.AddrPortFrom(c.nodeAddr(j), vxlanPort), 10, true})
		}
		if got := count(0) - before; got < 2 {
			t.Errorf("flat %t: %d packets for the network between nodes were dropped, want one for each node", flat, got)
		}
	}
}
