//go:build linux && privileged

package tunnel

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/tunnel/report"
)

// aliasAll gives every CIDR an alias that is unique to the pair of clusters.
func aliasAll(a, b *cluster, cidr netip.Prefix) netip.Prefix {
	if cidr.Addr().Is6() {
		bytes := cidr.Addr().As16()
		bytes[2] = 0xa0 + byte(b.index)
		bytes[3] = byte(a.index)
		return netip.PrefixFrom(netip.AddrFrom16(bytes), cidr.Bits())
	}
	if cidr.Bits() == 24 {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 100, byte(10*b.index + a.index), 0}), 24)
	}
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{100, byte(64 + 8*b.index + a.index), 0, 0}), 16)
}

// aliasNodesOnly leaves pod CIDRs untranslated. Node CIDRs always have an alias.
func aliasNodesOnly(a, b *cluster, r netip.Prefix) netip.Prefix {
	if r.Bits() == 24 && r.Addr().Is4() {
		return aliasAll(a, b, r)
	}
	return r
}

// aliasFirstCluster gives an alias to the pod CIDRs of the first cluster only.
func aliasFirstCluster(a, b *cluster, r netip.Prefix) netip.Prefix {
	if a.index == 0 {
		return aliasAll(a, b, r)
	}
	return aliasNodesOnly(a, b, r)
}

func mapAddr(a netip.Addr, from, to netip.Prefix) netip.Addr {
	bytes := a.AsSlice()
	start := to.Addr().AsSlice()
	for i := range to.Bits() {
		mask := byte(0x80 >> (i % 8))
		bytes[i/8] = bytes[i/8]&^mask | start[i/8]&mask
	}
	out, _ := netip.AddrFromSlice(bytes)
	return out
}

// TestMatrix checks that every pod reaches every pod of the other clusters with every protocol and packet size, and
// that the server sees the client's address mapped 1:1.
func TestMatrix(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name  string
		cidrs []string
		as    aliasFunc
		slots int
	}{
		{"disjoint", []string{"10.1.0.0/16", "10.2.0.0/16"}, aliasNodesOnly, 1},
		{"equal, three clusters", []string{"10.1.0.0/16", "10.1.0.0/16", "10.1.0.0/16"}, aliasAll, 1},
		{"partly overlapping, one side has an alias", []string{"10.1.0.0/16", "10.2.0.0/16"}, aliasFirstCluster, 1},
		{"equal, two gateways", []string{"10.1.0.0/16", "10.1.0.0/16"}, aliasAll, 2},
		{"disjoint, two gateways", []string{"10.1.0.0/16", "10.2.0.0/16"}, aliasNodesOnly, 2},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			w := newTestNetwork(t, row.cidrs...)
			w.join(row.as, row.slots)
			for _, from := range w.clusters {
				for _, to := range w.clusters {
					if from != to {
						w.checkConnectivity(from, to, row.as)
					}
				}
			}
		})
	}
}

// checkConnectivity probes from every pod of one cluster to every pod of another.
func (w *testNetwork) checkConnectivity(from, to *cluster, as aliasFunc) {
	w.t.Helper()
	for i, client := range from.pods {
		for j := range to.pods {
			for _, v6 := range []bool{false, true} {
				server := to.podAddr(j)
				self := from.podAddr(i)
				k := 0
				if v6 {
					server = to.podAddr6(j)
					self = from.podAddr6(i)
					k = 1
				}

				target := mapAddr(server, to.cidrs()[k], as(to, from, to.cidrs()[k]))
				want := mapAddr(self, from.cidrs()[k], as(from, to, from.cidrs()[k])).String()
				for _, c := range []probeRequest{
					{"tcp", netip.AddrPortFrom(target, podPort), 10, false}, {"tcp", netip.AddrPortFrom(target, podPort), 3000, false},
					{"udp", netip.AddrPortFrom(target, podPort), 10, false}, {"udp", netip.AddrPortFrom(target, podPort), 3000, false},
					{"icmp", netip.AddrPortFrom(target, 0), 10, false}, {"icmp", netip.AddrPortFrom(target, 0), 3000, false},
				} {
					got := client.call(c)
					if c.Proto == "icmp" {
						want = "echo"
					}
					if got != want {
						w.t.Errorf("%s pod %d → %s pod %d (%s) %s %d bytes: %q, want %s", from.id, i, to.id, j, target,
							c.Proto, c.Size, got, want)
					}
				}
			}
		}
	}
}

func (p *process) call(c probeRequest) string {
	p.t.Helper()
	data, err := json.Marshal(c)
	if err != nil {
		p.t.Fatal(err)
	}
	var got string
	p.request(string(data), &got)
	return got
}

// TestFilter checks that traffic that is not allowed is dropped and counted, and that replies pass.
func TestFilter(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.2.0.0/16")
	w.join(aliasNodesOnly, 1)
	a := w.clusters[0]

	b := w.clusters[1]
	for j, n := range b.nodes {
		topo := b.nodeTopology(j)
		topo.Peers[0].Reachable = nil
		n.setTopology(topo)
	}

	for i, client := range a.pods {
		for j := range b.pods {
			if got := b.pods[j].call(probeRequest{"tcp", netip.AddrPortFrom(a.podAddr(i), podPort), 3000,
				false}); got != b.podAddr(j).String() {
				t.Errorf("a reply was dropped: %s", got)
			}

			for _, proto := range []string{"tcp", "udp", "icmp"} {
				if got := client.call(probeRequest{proto, netip.AddrPortFrom(b.podAddr(j), podPort), 10,
					true}); !strings.HasPrefix(got, "error") {
					t.Errorf("pod %d reaches pod %d of the peer over %s although it is not allowed: %s", i, j, proto, got)
				}
			}
		}
	}

	for j, n := range b.nodes {
		var r report.Tunnel
		n.request("report", &r)
		refused := uint64(0)
		for _, c := range r.Refused {
			if c.Peer == a.id {
				refused += c.Packets
			}
		}

		if refused == 0 {
			t.Errorf("node %d counts no refused packet: %+v", j, r.Refused)
		}
	}

	for _, target := range []string{"100.100.1.10", "100.100.1.11", "10.2.1.77", "10.2.0.8", "10.2.1.8"} {
		if got := a.pods[1].call(probeRequest{"icmp", netip.AddrPortFrom(netip.MustParseAddr(target), 0), 10, true}); got == "echo" {
			t.Errorf("%s replies although it is not allowed", target)
		}
	}
}

// TestPodProbes checks that a pod's node answers probes with a reset, even if the pod is not reachable for the peer. A
// probe for an address that no node has gets no reply.
func TestPodProbes(t *testing.T) {
	t.Parallel()
	for name, as := range map[string]aliasFunc{"disjoint": aliasNodesOnly, "equal": aliasAll} {
		t.Run(name, func(t *testing.T) {
			w := newTestNetwork(t, "10.1.0.0/16", map[string]string{"disjoint": "10.2.0.0/16", "equal": "10.1.0.0/16"}[name])
			w.join(as, 1)
			a := w.clusters[0]
			b := w.clusters[1]
			for j, n := range b.nodes {
				topo := b.nodeTopology(j)
				topo.Peers[0].Reachable = nil
				n.setTopology(topo)
			}

			outside := b.podCIDR.Addr().As4()
			outside[2] = 200 // in no node's pod CIDR
			for j := range b.pods {
				for addr, want := range map[netip.Addr]bool{b.podAddr(j): true, netip.AddrFrom4(outside): false} {
					target := netip.AddrPortFrom(mapAddr(addr, b.podCIDR, as(b, a, b.podCIDR)), ProbePort)
					got := a.pods[0].call(probeRequest{"tcp", target, 10, !want})
					if strings.Contains(got, "refused") != want {
						t.Errorf("a probe for %s got %q, want a reset: %t", addr, got, want)
					}
				}
			}
		})
	}
}

// TestDrift checks that kernel state deleted by another program is restored.
func TestDrift(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)
	a := w.clusters[0]
	b := w.clusters[1]
	target := netip.AddrPortFrom(mapAddr(b.podAddr(1), b.podCIDR, aliasAll(b, a, b.podCIDR)), podPort)

	// Each attempt is a new connection: conntrack keeps the translation of one that began while the rules were missing.
	recovers := func() bool {
		for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(100 * time.Millisecond) {
			if !strings.HasPrefix(a.pods[1].call(probeRequest{"tcp", target, 10, true}), "error") {
				return true
			}
		}
		return false
	}
	if !recovers() {
		t.Fatal("no connectivity before any drift")
	}

	for _, broken := range []struct {
		node  int
		shell string
	}{
		{0, "ip route flush table 5380"}, {1, "ip route flush table 5380"}, {0, "ip rule del priority 980"},
		{1, "ip rule del priority 980"},
		{0, "ip rule del priority 960"}, {0, "nft delete table inet spillway"}, {1, "nft delete table inet spillway"},
		{0, "nft flush chain inet spillway translate-in"}, {0, "nft flush chain inet spillway translate-out"},
		{0, "ip link set cni-spill0 down"}, {0, "ip link del cni-spill0"}, {0, "ip link del cni-spill-vx"}, {1, "ip link del cni-spill-vx"},
		{0, "ip address flush dev cni-spill0"}, {0, "ip address flush dev cni-spill-vx"}, {1, "ip address flush dev cni-spill-vx"},
		{0, "ip route change 10.1.1.0/24 via 192.168.10.1 dev eth0 onlink table 5379 metric 100 proto 83"}, {0, "strip"},
		{1, "ip neigh flush dev cni-spill-vx nud permanent"},
		{1, "bridge fdb del $(bridge fdb show dev cni-spill-vx | head -1 | cut -d' ' -f1) dev cni-spill-vx self"},
	} {
		var out string
		if broken.shell == "strip" {
			a.nodes[broken.node].request(broken.shell, &out)
			if out != "<nil>" {
				t.Fatalf("node %d: %s: %s", broken.node, broken.shell, out)
			}
		} else {
			// the previous row's deletion may not be repaired yet
			for start := time.Now(); ; <-time.After(100 * time.Millisecond) {
				out = a.nodes[broken.node].command("sh", "-c", broken.shell)
				if out == "" {
					break
				}
				if time.Since(start) > time.Minute {
					t.Fatalf("node %d: %s: %s", broken.node, broken.shell, out)
				}
			}
		}

		if !recovers() {
			t.Fatalf("node %d: %s: not repaired", broken.node, broken.shell)
		}
	}

	var r report.Tunnel
	a.nodes[0].request("report", &r)
	if r.Repairs == 0 || r.LastError != "" {
		t.Errorf("%d repairs, last error %q; want some and none", r.Repairs, r.LastError)
	}
}

// TestMatrix_NodePodCIDRsUnknown checks that pods on other nodes are reached over the cluster's own network.
func TestMatrix_NodePodCIDRsUnknown(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)
	for _, c := range w.clusters {
		for i := range c.topo.Nodes {
			c.topo.Nodes[i].PodCIDRs = nil
		}
		for j, n := range c.nodes {
			n.setTopology(c.nodeTopology(j))
		}
	}

	w.checkConnectivity(w.clusters[0], w.clusters[1], aliasAll)
	b := w.clusters[1]
	for j, n := range b.nodes {
		topo := b.nodeTopology(j)
		topo.Peers[0].Reachable = nil
		n.setTopology(topo)
	}

	a := w.clusters[0]
	for j := range b.pods {
		target := mapAddr(b.podAddr(j), b.podCIDR, aliasAll(b, a, b.podCIDR))
		if got := a.pods[0].call(probeRequest{"tcp", netip.AddrPortFrom(target, podPort), 10, true}); !strings.HasPrefix(got, "error") {
			t.Errorf("pod %d is reachable although it is not allowed: %s", j, got)
		}
	}
}

// TestAPI checks that a peer's pods reach the API server at its alias, whichever node it runs on, and nothing else on
// that node.
func TestAPI(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)
	a := w.clusters[0]
	b := w.clusters[1]
	service := alias("10.96.0.1/32", "100.101.1.1/32")
	a.topo.Peers[0].Remote = append(a.topo.Peers[0].Remote, service)
	b.topo.Peers[0].Local = append(b.topo.Peers[0].Local, service)

	for j := range b.nodes {
		b.topo.API = API{
			Service: netip.MustParseAddrPort("10.96.0.1:443"), Endpoints: []netip.AddrPort{netip.AddrPortFrom(b.nodeAddr(j), podPort)},
		}
		for _, c := range w.clusters {
			for j, n := range c.nodes {
				n.setTopology(c.nodeTopology(j))
			}
		}

		for i, pod := range a.pods {
			if got := pod.call(probeRequest{"tcp", netip.AddrPortFrom(service.As.Addr(), 443), 3000,
				false}); strings.HasPrefix(got, "error") {
				t.Errorf("pod %d does not reach the API server on node %d: %s", i, j, got)
			}

			for _, closed := range []probeRequest{
				{"tcp", netip.AddrPortFrom(service.As.Addr(), 444), 10, true},
				{"udp", netip.AddrPortFrom(service.As.Addr(), 443), 10, true},
				{"icmp", netip.AddrPortFrom(service.As.Addr(), 0), 10, true},
				{"tcp", netip.AddrPortFrom(mapAddr(b.nodeAddr(j), b.cidrs()[2], aliasAll(b, a, b.cidrs()[2])), podPort), 10, true},
			} {
				if got := pod.call(closed); !strings.HasPrefix(got, "error") {
					t.Errorf("pod %d reaches %s on closed port %d over %s: %s", i, closed.To.Addr(), closed.To.Port(), closed.Proto, got)
				}
			}
		}
	}
}

// TestClean checks that removing the last peer, and Clean, each leave no state in the kernel.
func TestClean(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	const dumpState = "ip -o link | sed 's/@.*//' ; ip -o address | grep -v 'fe80'; ip rule; ip -6 rule; ip route show table all | grep -v ff00; ip -6 route show table all | grep -v 'fe80\\|ff00'; nft list ruleset | sed 's/packets.*//'; ls /run/wireguard/*.sock 2>/dev/null"
	a := w.clusters[0]
	var before []string
	for _, n := range a.nodes {
		before = append(before, n.command("sh", "-c", dumpState))
	}

	w.join(aliasAll, 2)
	for j, n := range a.nodes {
		empty := Topology{ClusterID: a.id, Self: fmt.Sprintf("node-%d", j), Nodes: a.topo.Nodes}
		if during := n.command("sh", "-c", dumpState); during == before[j] {
			t.Errorf("node %d: no kernel state was created", j)
		}

		n.setTopology(empty) // the last peer is gone
		compareText(t, fmt.Sprintf("node %d after the last peer", j), before[j], n.command("sh", "-c", dumpState))
		n.setTopology(a.nodeTopology(j))
		var failure string
		n.request("clean", &failure)
		if failure != "" {
			t.Error(failure)
		}
		compareText(t, fmt.Sprintf("node %d after clean", j), before[j], n.command("sh", "-c", dumpState))
	}
}

func compareText(t *testing.T, what, want, got string) {
	t.Helper()
	if want != got {
		t.Errorf("%s: want\n%s\ngot\n%s", what, want, got)
	}
}
