//go:build linux && privileged

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestShortcuts: pods of a third cluster reach each other between two that know each other, at the ports of their Services, and are seen as who they
// are. Other pods do not, and by its usual names the peer reaches none of them.
func TestShortcuts(t *testing.T) {
	t.Parallel()
	const tcp = 6
	for _, slots := range []int{1, 2} {
		t.Run(fmt.Sprintf("%d gateways", slots), func(t *testing.T) {
			w := newWorld(t, "10.1.0.0/16", "10.1.0.0/16", "10.1.0.0/16")
			w.join(aliased, slots)
			a, home, c := w.clusters[0], w.clusters[1], w.clusters[2]
			peer := func(of, with *cluster) *Peer {
				return &of.topo.Peers[slices.IndexFunc(of.topo.Peers, func(p Peer) bool { return p.Name == with.id })]
			}
			short := alias(c.podCIDR.String(), "100.120.0.0/16")
			to := peer(a, c)
			to.Remote = append(to.Remote, short)
			to.Shortcuts = []Shortcut{{As: short.As, Tenant: home.id}}
			strange := a.podAddr(0)
			peer(a, home).Guarded, peer(a, home).Strangers = true, []netip.Addr{strange}
			from := peer(c, a)
			from.Opened = []Opened{{Alias: short}}
			for _, when := range []string{"no Service", "a Service"} {
				for _, cluster := range w.clusters {
					for j, n := range cluster.nodes {
						topo := cluster.at(j)
						for i := range topo.Peers {
							topo.Peers[i].Reachable = nil
						}
						n.set(topo)
					}
				}
				for i, pod := range a.pods {
					for j := range c.pods {
						at := mapped(c.podAddr(j), short.Range, short.As)
						usual := mapped(c.podAddr(j), c.podCIDR, aliased(c, a, c.podCIDR))
						want := mapped(a.podAddr(i), a.podCIDR, aliased(a, c, a.podCIDR)).String()
						got := pod.call(probeCall{"tcp", netip.AddrPortFrom(at, podPort), 3000, when == "no Service" || i == 0})
						if open := when == "a Service" && i != 0; open && got != want || !open && !strings.HasPrefix(got, "error") {
							t.Errorf("%s: pod %d asks pod %d at %s: %s, it is %s", when, i, j, at, got, want)
						}
						for _, closed := range []netip.AddrPort{netip.AddrPortFrom(at, podPort+1), netip.AddrPortFrom(usual, podPort)} {
							if got := pod.call(probeCall{"tcp", closed, 10, true}); !strings.HasPrefix(got, "error") {
								t.Errorf("%s: pod %d reaches pod %d at %s: %s", when, i, j, closed, got)
							}
						}
					}
				}
				for j := range c.pods { // only their sets are written now
					from.Opened[0].Ports = append(from.Opened[0].Ports, Door{c.podAddr(j), tcp, podPort})
				}
			}
		})
	}
}
