//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/tunnel/report"
)

// TestEgressFilter checks that only a consumer's own pods can connect to it from a provider, and that replies from any
// pod pass.
func TestEgressFilter(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(aliasNodesOnly, 1)
	home := w.clusters[0]
	provider := w.clusters[1]
	setNonTenantPods := func(pods ...int) {
		for j, n := range provider.nodes {
			topo := provider.nodeTopology(j)
			topo.Peers[0].Guarded = true
			for _, i := range pods {
				if i == j {
					topo.Peers[0].Strangers = []netip.Addr{provider.podAddr(i), provider.podAddr6(i)}
				}
			}
			n.setTopology(topo)
		}
	}

	countReplies := func(i int, noRetry bool) (replies int) {
		for _, proto := range []string{"tcp", "udp", "icmp"} {
			for _, to := range []netip.Addr{home.podAddr(0), home.podAddr(1), home.podAddr6(0)} {
				if got := provider.pods[i].call(probeRequest{proto, netip.AddrPortFrom(to, podPort), 10,
					noRetry}); !strings.HasPrefix(got, "error") {
					replies++
				}
			}
		}
		return replies
	}

	setNonTenantPods(0, 1)
	for i := range provider.pods { // on the gateway, and on the other node
		if got := countReplies(i, true); got != 0 {
			t.Errorf("the non-tenant pod on node %d got %d replies, want 0", i, got)
		}
		if got := home.pods[0].call(probeRequest{"tcp", netip.AddrPortFrom(provider.podAddr(i), podPort), 3000,
			false}); strings.HasPrefix(got, "error") {
			t.Errorf("the reply of the non-tenant pod on node %d was dropped: %s", i, got)
		}

		var r report.Tunnel
		refused := uint64(0)
		provider.nodes[i].request("report", &r)
		for _, c := range r.Refused {
			if c.Peer == home.id {
				refused += c.Packets
			}
		}

		if refused == 0 {
			t.Errorf("node %d counted no dropped packet of the non-tenant pod: %+v", i, r.Refused)
		}
	}

	setNonTenantPods(0)
	const all = 9
	own := countReplies(1, false)
	other := countReplies(0, true)
	if own != all || other != 0 {
		t.Errorf("the tenant's pod got %d of %d replies; the non-tenant pod got %d, want 0", own, all, other)
	}
}

// TestPodsCannotSendVXLAN checks that a pod cannot send packets that would be trusted as another node's.
func TestPodsCannotSendVXLAN(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(aliasNodesOnly, 1)
	c := w.clusters[0]
	count := func(node int) (packets uint64) {
		var r report.Tunnel
		c.nodes[node].request("report", &r)
		for _, refused := range r.Refused {
			if refused.Peer == "" {
				packets += refused.Packets
			}
		}
		return packets
	}

	for _, flat := range []bool{false, true} {
		if flat { // pods and nodes share a subnet
			topo := c.nodeTopology(0)
			topo.Pods = nil
			topo.Told = true
			c.nodes[0].setTopology(topo)
		}

		before := count(0)
		for j := range c.nodes { // to its own node and to another; the pod's node drops both
			c.pods[0].call(probeRequest{"udp", netip.AddrPortFrom(c.nodeAddr(j), vxlanPort), 10, true})
		}

		if got := count(0) - before; got < 2 {
			t.Errorf("flat %t: %d VXLAN packets were dropped, want one for each node", flat, got)
		}
	}
}
