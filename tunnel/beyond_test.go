//go:build linux && privileged

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestBeyond: pods of one peer reach those of another by way of a cluster that is joined with both, in its name, at the ports that it opens and no others.
func TestBeyond(t *testing.T) {
	t.Parallel()
	for _, slots := range []int{1, 2} {
		t.Run(fmt.Sprintf("%d gateways", slots), func(t *testing.T) {
			w := newWorld(t, "10.1.0.0/16", "10.1.0.0/16", "10.1.0.0/16")
			w.join(aliased, slots)
			a, home, c := w.clusters[0], w.clusters[1], w.clusters[2]
			only := func(of, with *cluster) {
				of.topo.Peers = slices.DeleteFunc(of.topo.Peers, func(p Peer) bool { return p.Name != with.id })
			}
			only(a, home)
			only(c, home)
			seen := aliased(c, home, c.podCIDR)
			there := alias(seen.String(), "100.120.0.0/16")
			a.topo.Peers[0].Remote = append(a.topo.Peers[0].Remote, there)
			toA := slices.IndexFunc(home.topo.Peers, func(p Peer) bool { return p.Name == a.id })
			home.topo.Peers[toA].Local = append(home.topo.Peers[toA].Local, there)
			const tcp = 6
			for j := range c.pods {
				home.topo.Peers[toA].Doors = append(home.topo.Peers[toA].Doors, Door{mapped(c.podAddr(j), c.podCIDR, seen), tcp, podPort})
			}
			for _, cluster := range w.clusters {
				for j, n := range cluster.nodes {
					n.set(cluster.at(j))
				}
			}
			var nodes []string
			for j := range home.nodes {
				nodes = append(nodes, mapped(home.nodeAddr(j), home.ranges()[2], aliased(home, c, home.ranges()[2])).String())
			}
			for i, pod := range a.pods {
				for j := range c.pods {
					to := mapped(mapped(c.podAddr(j), c.podCIDR, seen), there.Range, there.As)
					if got := pod.call(probeCall{"tcp", netip.AddrPortFrom(to, podPort), 3000, false}); !slices.Contains(nodes, got) {
						t.Errorf("pod %d asks pod %d at %s: %s, want to be seen as one of %v", i, j, to, got, nodes)
					}
					for _, closed := range []probeCall{{"tcp", netip.AddrPortFrom(to, podPort+1), 10, true}, {"udp", netip.AddrPortFrom(to, podPort), 10, true}} {
						if got := pod.call(closed); !strings.HasPrefix(got, "error") {
							t.Errorf("pod %d reaches pod %d at port %d by %s: %s", i, j, closed.To.Port(), closed.Proto, got)
						}
					}
				}
			}
		})
	}
}
