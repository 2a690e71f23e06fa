//go:build linux && privileged

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestTransit checks that pods of one peer reach pods of another through a cluster that is peered with both. The
// traffic is masqueraded, and only allowed ports are reachable.
func TestTransit(t *testing.T) {
	t.Parallel()
	for _, slots := range []int{1, 2} {
		t.Run(fmt.Sprintf("%d gateways", slots), func(t *testing.T) {
			w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16", "10.1.0.0/16")
			w.join(aliasAll, slots)
			a := w.clusters[0]
			home := w.clusters[1]
			c := w.clusters[2]
			keepOnlyPeer := func(of, with *cluster) {
				of.topo.Peers = slices.DeleteFunc(of.topo.Peers, func(p Peer) bool { return p.Name != with.id })
			}
			keepOnlyPeer(a, home)
			keepOnlyPeer(c, home)

			atHome := aliasAll(c, home, c.podCIDR)
			transit := alias(atHome.String(), "100.120.0.0/16")
			a.topo.Peers[0].Remote = append(a.topo.Peers[0].Remote, transit)
			toA := slices.IndexFunc(home.topo.Peers, func(p Peer) bool { return p.Name == a.id })
			home.topo.Peers[toA].Local = append(home.topo.Peers[toA].Local, transit)

			const tcp = 6
			for j := range c.pods {
				home.topo.Peers[toA].Doors = append(home.topo.Peers[toA].Doors,
					AllowedPort{mapAddr(c.podAddr(j), c.podCIDR, atHome), tcp, podPort})
			}

			for _, cluster := range w.clusters {
				for j, n := range cluster.nodes {
					n.setTopology(cluster.nodeTopology(j))
				}
			}

			var nodes []string
			for j := range home.nodes {
				nodes = append(nodes, mapAddr(home.nodeAddr(j), home.cidrs()[2], aliasAll(home, c, home.cidrs()[2])).String())
			}

			for i, pod := range a.pods {
				for j := range c.pods {
					to := mapAddr(mapAddr(c.podAddr(j), c.podCIDR, atHome), transit.Range, transit.As)
					if got := pod.call(probeRequest{"tcp", netip.AddrPortFrom(to, podPort), 3000, false}); !slices.Contains(nodes, got) {
						t.Errorf("pod %d to pod %d at %s: got source %s, want one of %v", i, j, to, got, nodes)
					}

					for _, closed := range []probeRequest{{"tcp", netip.AddrPortFrom(to, podPort+1), 10, true},
						{"udp", netip.AddrPortFrom(to, podPort), 10, true}} {
						if got := pod.call(closed); !strings.HasPrefix(got, "error") {
							t.Errorf("pod %d reaches pod %d on closed port %d over %s: %s", i, j, closed.To.Port(), closed.Proto, got)
						}
					}
				}
			}
		})
	}
}
