//go:build linux && privileged

package tunnel

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// TestHomeAddresses checks that a peer's twins reach a Service by both its home and its local cluster IP, on their own
// node and on another. The home IP does not work for the cluster's own pods.
func TestHomeAddresses(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(aliasNodesOnly, 1)
	b := w.clusters[1]
	home := netip.MustParseAddr("10.96.0.7")
	here := netip.MustParseAddr("10.97.0.9")
	for j, n := range b.nodes {
		n.command("nft", fmt.Sprintf("add table ip services; add chain ip services pre { type nat hook prerouting priority dstnat; }; "+
			"add rule ip services pre ip daddr %s dnat to %s", here, b.podAddr(1)))
		topo := b.nodeTopology(j)
		topo.Peers[0].Services = []ServiceAddress{{home, here}}
		topo.Peers[0].Twins = []netip.Addr{b.podAddr(0)}
		n.setTopology(topo)
	}

	probe := func(pod *process, proto string, addr netip.Addr, noRetry bool) string {
		return pod.call(probeRequest{proto, netip.AddrPortFrom(addr, podPort), 3000, noRetry})
	}
	for _, proto := range []string{"tcp", "udp"} {
		for _, addr := range []netip.Addr{home, here, home} {
			if got := probe(b.pods[0], proto, addr, false); got != b.podAddr(0).String() {
				t.Errorf("twin to %s over %s: %s", addr, proto, got)
			}
		}
		if got := probe(b.pods[1], proto, home, true); !strings.HasPrefix(got, "error") {
			t.Errorf("a pod that is not a twin reaches %s over %s: %s", home, proto, got)
		}
	}

	topo := b.nodeTopology(1) // a twin starts on the other node
	topo.Peers[0].Services = []ServiceAddress{{home, here}}
	topo.Peers[0].Twins = []netip.Addr{b.podAddr(1)}
	b.nodes[1].setTopology(topo)
	b.nodes[1].command("nft", fmt.Sprintf("flush chain ip services pre; add rule ip services pre ip daddr %s dnat to %s",
		here, b.podAddr(0)))
	if got := probe(b.pods[1], "tcp", home, false); got != b.podAddr(1).String() {
		t.Errorf("new twin to the home cluster IP: %s", got)
	}
}
