//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestDoors: pods of a peer reach a machine outside of the cluster, in the name of the gateway, at its port and no other.
func TestDoors(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliased, 1)
	a, b := w.clusters[0], w.clusters[1]
	w.wan.addr("lo", "10.77.7.7/32")
	far, near := alias("10.77.7.7/32", "100.101.2.2/32"), b.nodeAddr(0).Prev() // the other is among the nodes
	for near.As4()[3] != 1 {
		near = near.Prev()
	}
	nodes := b.ranges()[2]
	a.topo.Peers[0].Remote = append(a.topo.Peers[0].Remote, far)
	b.topo.Peers[0].Local = append(b.topo.Peers[0].Local, far)
	const tcp = 6
	b.topo.Peers[0].Doors = []Door{{far.Range.Addr(), tcp, podPort}, {near, tcp, podPort}}
	b.topo.Peers[0].Doors = append(b.topo.Peers[0].Doors, Door{b.podAddr(0), tcp, podPort}) // an endpoint that does not say that it is the gateway's pod
	for _, c := range w.clusters {
		for j, n := range c.nodes {
			n.set(c.at(j))
		}
	}
	for i, pod := range a.pods {
		for _, machine := range []netip.Addr{far.As.Addr(), mapped(near, nodes, aliased(b, a, nodes))} {
			if got, want := pod.call(probeCall{"tcp", netip.AddrPortFrom(machine, podPort), 3000, false}), b.nodeAddr(0).String(); got != want {
				t.Errorf("pod %d asks %s: %s, want to be seen as %s", i, machine, got, want)
			}
			for _, closed := range []probeCall{{"tcp", netip.AddrPortFrom(machine, podPort+1), 10, true}, {"udp", netip.AddrPortFrom(machine, podPort), 10, true}, {"icmp", netip.AddrPortFrom(machine, 0), 10, true}} {
				if got := pod.call(closed); !strings.HasPrefix(got, "error") {
					t.Errorf("pod %d reaches %s port %d by %s: %s", i, machine, closed.To.Port(), closed.Proto, got)
				}
			}
		}
	}
}

// TestPorts: pods of a peer reach a pod at the ports that it is opened at, and no others; also after the ports have changed.
func TestPorts(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(real, 1)
	a, b := w.clusters[0], w.clusters[1]
	for _, row := range []struct {
		name     string
		protocol uint8
		port     uint16
		open     []string
	}{{"TCP", 6, podPort, []string{"tcp", "icmp"}}, {"UDP", 17, podPort, []string{"udp", "icmp"}}, {"another port", 6, podPort + 1, []string{"icmp"}}} {
		for j, n := range b.nodes {
			topo := b.at(j)
			topo.Peers[0].Reachable = nil
			topo.Peers[0].Ports = []Door{{b.podAddr(j), row.protocol, row.port}, {b.podAddr6(j), row.protocol, row.port}}
			n.set(topo)
		}
		for j := range b.pods {
			for _, to := range []netip.Addr{b.podAddr(j), b.podAddr6(j)} {
				for _, proto := range []string{"tcp", "udp", "icmp"} {
					open := slices.Contains(row.open, proto)
					got := a.pods[0].call(probeCall{proto, netip.AddrPortFrom(to, podPort), 10, !open})
					if open == strings.HasPrefix(got, "error") {
						t.Errorf("%s is open: a pod asks %s by %s: %s", row.name, to, proto, got)
					}
				}
			}
		}
	}
}
