//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestExternalEndpoints checks that a peer's pods reach a host outside the cluster, masqueraded as the gateway, on the
// allowed port only.
func TestExternalEndpoints(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)
	a := w.clusters[0]
	b := w.clusters[1]
	w.wan.addAddr("lo", "10.77.7.7/32")

	// near is in the nodes' subnet
	far := alias("10.77.7.7/32", "100.101.2.2/32")
	near := b.nodeAddr(0).Prev()
	for near.As4()[3] != 1 {
		near = near.Prev()
	}

	nodes := b.cidrs()[2]
	a.topo.Peers[0].Remote = append(a.topo.Peers[0].Remote, far)
	b.topo.Peers[0].Local = append(b.topo.Peers[0].Local, far)
	const tcp = 6
	b.topo.Peers[0].Doors = []AllowedPort{{far.Range.Addr(), tcp, podPort}, {near, tcp, podPort}}

	// an external endpoint that is really a pod on the gateway
	b.topo.Peers[0].Doors = append(b.topo.Peers[0].Doors, AllowedPort{b.podAddr(0), tcp, podPort})
	for _, c := range w.clusters {
		for j, n := range c.nodes {
			n.setTopology(c.nodeTopology(j))
		}
	}

	for i, pod := range a.pods {
		for _, host := range []netip.Addr{far.As.Addr(), mapAddr(near, nodes, aliasAll(b, a, nodes))} {
			if got, want := pod.call(probeRequest{"tcp", netip.AddrPortFrom(host, podPort), 3000,
				false}), b.nodeAddr(0).String(); got != want {
				t.Errorf("pod %d to %s: got source %s, want %s", i, host, got, want)
			}

			for _, closed := range []probeRequest{{"tcp", netip.AddrPortFrom(host, podPort+1), 10, true},
				{"udp", netip.AddrPortFrom(host, podPort), 10, true}, {"icmp", netip.AddrPortFrom(host, 0), 10, true}} {
				if got := pod.call(closed); !strings.HasPrefix(got, "error") {
					t.Errorf("pod %d reaches %s on closed port %d over %s: %s", i, host, closed.To.Port(), closed.Proto, got)
				}
			}
		}
	}
}

// TestPorts checks that a peer's pods reach a pod on its allowed ports only, also after those ports change.
func TestPorts(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(aliasNodesOnly, 1)
	a := w.clusters[0]
	b := w.clusters[1]
	for _, row := range []struct {
		name     string
		protocol uint8
		port     uint16
		open     []string
	}{{"TCP", 6, podPort, []string{"tcp", "icmp"}}, {"UDP", 17, podPort, []string{"udp", "icmp"}},
		{"another port", 6, podPort + 1, []string{"icmp"}}} {
		for j, n := range b.nodes {
			topo := b.nodeTopology(j)
			topo.Peers[0].Reachable = nil
			topo.Peers[0].Ports = []AllowedPort{{b.podAddr(j), row.protocol, row.port}, {b.podAddr6(j), row.protocol, row.port}}
			n.setTopology(topo)
		}

		for j := range b.pods {
			for _, to := range []netip.Addr{b.podAddr(j), b.podAddr6(j)} {
				for _, proto := range []string{"tcp", "udp", "icmp"} {
					open := slices.Contains(row.open, proto)
					got := a.pods[0].call(probeRequest{proto, netip.AddrPortFrom(to, podPort), 10, !open})
					if open == strings.HasPrefix(got, "error") {
						t.Errorf("%s allowed: unexpected result for %s over %s: %s", row.name, to, proto, got)
					}
				}
			}
		}
	}
}
