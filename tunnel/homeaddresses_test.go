//go:build linux && privileged

package tunnel

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// TestHomeAddresses: pods of a peer reach a Service by the address that it has at home and by that of here, on their own node and on another. To pods
// of the cluster itself the former means nothing.
func TestHomeAddresses(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(real, 1)
	b := w.clusters[1]
	home, here := netip.MustParseAddr("10.96.0.7"), netip.MustParseAddr("10.97.0.9")
	for j, n := range b.nodes {
		n.command("nft", fmt.Sprintf("add table ip services; add chain ip services pre { type nat hook prerouting priority dstnat; }; "+
			"add rule ip services pre ip daddr %s dnat to %s", here, b.podAddr(1)))
		topo := b.at(j)
		topo.Peers[0].Services, topo.Peers[0].Twins = []ServiceAddress{{home, here}}, []netip.Addr{b.podAddr(0)}
		n.set(topo)
	}
	ask := func(pod *process, proto string, at netip.Addr, once bool) string {
		return pod.call(probeCall{proto, netip.AddrPortFrom(at, podPort), 3000, once})
	}
	for _, proto := range []string{"tcp", "udp"} {
		for _, at := range []netip.Addr{home, here, home} {
			if got := ask(b.pods[0], proto, at, false); got != b.podAddr(0).String() {
				t.Errorf("a pod of the peer asks %s by %s: %s", at, proto, got)
			}
		}
		if got := ask(b.pods[1], proto, home, true); !strings.HasPrefix(got, "error") {
			t.Errorf("a pod that is not of the peer reaches %s by %s: %s", home, proto, got)
		}
	}
	topo := b.at(1) // a twin starts on the other node, beside what answers it
	topo.Peers[0].Services, topo.Peers[0].Twins = []ServiceAddress{{home, here}}, []netip.Addr{b.podAddr(1)}
	b.nodes[1].set(topo)
	b.nodes[1].command("nft", fmt.Sprintf("flush chain ip services pre; add rule ip services pre ip daddr %s dnat to %s", here, b.podAddr(0)))
	if got := ask(b.pods[1], "tcp", home, false); got != b.podAddr(1).String() {
		t.Errorf("a new pod of the peer: %s", got)
	}
}
