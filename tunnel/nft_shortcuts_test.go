//go:build linux && privileged

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestShortcuts checks that a consumer's pods in two peered providers reach each other directly, on their Services'
// ports and without masquerading. Other pods cannot use the shortcut, and the peer's regular alias reaches none of the
// consumer's pods.
func TestShortcuts(t *testing.T) {
	t.Parallel()
	const tcp = 6
	for _, slots := range []int{1, 2} {
		t.Run(fmt.Sprintf("%d gateways", slots), func(t *testing.T) {
			w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16", "10.1.0.0/16")
			w.join(aliasAll, slots)
			a := w.clusters[0]
			home := w.clusters[1]
			c := w.clusters[2]
			peer := func(of, with *cluster) *Peer {
				return &of.topo.Peers[slices.IndexFunc(of.topo.Peers, func(p Peer) bool { return p.Name == with.id })]
			}
			shortcut := alias(c.podCIDR.String(), "100.120.0.0/16")
			to := peer(a, c)
			to.Remote = append(to.Remote, shortcut)
			to.Shortcuts = []Shortcut{{As: shortcut.As, Tenant: home.id}}

			nonTenant := a.podAddr(0)
			peer(a, home).Guarded = true
			peer(a, home).Strangers = []netip.Addr{nonTenant}
			from := peer(c, a)
			from.Opened = []AllowedCIDR{{Alias: shortcut}}
			for _, when := range []string{"no Service", "a Service"} {
				for _, cluster := range w.clusters {
					for j, n := range cluster.nodes {
						topo := cluster.nodeTopology(j)
						for i := range topo.Peers {
							topo.Peers[i].Reachable = nil
						}
						n.setTopology(topo)
					}
				}

				for i, pod := range a.pods {
					for j := range c.pods {
						viaShortcut := mapAddr(c.podAddr(j), shortcut.Range, shortcut.As)
						viaRegularAlias := mapAddr(c.podAddr(j), c.podCIDR, aliasAll(c, a, c.podCIDR))
						want := mapAddr(a.podAddr(i), a.podCIDR, aliasAll(a, c, a.podCIDR)).String()
						got := pod.call(probeRequest{"tcp", netip.AddrPortFrom(viaShortcut, podPort), 3000, when == "no Service" || i == 0})
						if open := when == "a Service" && i != 0; (open && got != want) || (!open && !strings.HasPrefix(got, "error")) {
							t.Errorf("%s: pod %d to pod %d at %s: got %s; the client's alias is %s", when, i, j, viaShortcut, got, want)
						}

						for _, closed := range []netip.AddrPort{netip.AddrPortFrom(viaShortcut, podPort+1),
							netip.AddrPortFrom(viaRegularAlias, podPort)} {
							if got := pod.call(probeRequest{"tcp", closed, 10, true}); !strings.HasPrefix(got, "error") {
								t.Errorf("%s: pod %d reaches pod %d at %s: %s", when, i, j, closed, got)
							}
						}
					}
				}

				for j := range c.pods { // the next iteration updates only sets
					from.Opened[0].Ports = append(from.Opened[0].Ports, AllowedPort{c.podAddr(j), tcp, podPort})
				}
			}
		})
	}
}
