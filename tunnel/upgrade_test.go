//go:build linux && privileged

package tunnel

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/nftables"
	"github.com/vishvananda/netns"
)

// TestUpgradeReplacesLinks upgrades one node after the other under TCP streams between all pods and to an API server.
// No stream breaks, no packet for a peer takes the default route, closed addresses stay closed, and no old name is left.
func TestUpgradeReplacesLinks(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		slots  int
		order  []int
		killed bool
	}{
		"gateway first":        {slots: 1, order: []int{0, 1}},
		"gateway last, killed": {slots: 1, order: []int{1, 0}, killed: true},
		"two gateways, killed": {slots: 2, order: []int{0, 1}, killed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newLegacyNetwork(t, row.slots)
			w.checkStreams("before the upgrade")
			for _, c := range w.clusters {
				// As with several API servers: a connection that loses its conntrack entry goes to another one, which
				// resets it.
				c.topo.API.Endpoints = []netip.AddrPort{netip.AddrPortFrom(c.nodeAddr(0), podPort)}
				for _, j := range row.order {
					w.upgradeNode(c, j, row.killed)
					w.checkStreams(fmt.Sprintf("after the upgrade of node %d of %s", j, c.id))
				}
			}

			w.checkConnectivity(w.clusters[0], w.clusters[1], aliasAll)
			for _, c := range w.clusters {
				for j, n := range c.nodes {
					if leaked := n.leakedPackets(); leaked > 0 {
						t.Errorf("node %d of %s sent %d packets for a peer outside the tunnel", j, c.id, leaked)
					}
				}
			}
		})
	}
}

func TestClean_LegacyLinks(t *testing.T) {
	t.Parallel()
	c := newLegacyNetwork(t, 1).clusters[0]
	for j, n := range c.nodes {
		n.runUpgradeStep(stopLegacy, c.nodeTopology(j))
		var failure string
		n.request("clean", &failure)
		if failure != "" {
			t.Error(failure)
		}
		n.expectNoLegacyNames()
	}
}

// countLeaks counts the packets for the peer's pod CIDRs that leave a node without encapsulation.
const countLeaks = `add table inet leaks; add counter inet leaks leaked
add chain inet leaks out { type filter hook postrouting priority 0; }
add rule inet leaks out oifname eth0 ip daddr %s counter name leaked
add rule inet leaks out oifname eth0 ip6 daddr %s counter name leaked`

func (p *process) nftables() *nftables.Conn {
	p.t.Helper()
	ns, err := netns.GetFromPid(p.cmd.Process.Pid)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = ns.Close() })
	return &nftables.Conn{NetNS: int(ns)}
}

func (p *process) leakedPackets() uint64 {
	p.t.Helper()
	counters, err := p.nftables().GetObjects(&nftables.Table{Name: "leaks", Family: nftables.TableFamilyINet})
	if err != nil || len(counters) != 1 {
		p.t.Fatalf("got counters %v and error %v, want one counter", counters, err)
	}
	return counters[0].(*nftables.CounterObj).Packets
}

// newLegacyNetwork returns two clusters that agents of an earlier release have joined. The second has an API server on
// node 1.
func newLegacyNetwork(t *testing.T, slots int) *testNetwork {
	t.Helper()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	a := w.clusters[0]
	b := w.clusters[1]
	a.topo = w.topology(a, aliasAll, slots)
	b.topo = w.topology(b, aliasAll, slots)

	service := alias("10.96.0.1/32", "100.101.1.1/32")
	a.topo.Peers[0].Remote = append(a.topo.Peers[0].Remote, service)
	b.topo.Peers[0].Local = append(b.topo.Peers[0].Local, service)
	b.topo.API = API{Service: netip.MustParseAddrPort("10.96.0.1:443"),
		Endpoints: []netip.AddrPort{netip.AddrPortFrom(b.nodeAddr(1), podPort)}}

	for _, c := range w.clusters {
		c.topo.Answer = []netip.Addr{netip.MustParseAddr("169.254.83.53"), netip.MustParseAddr("fd53::53")}
		for j, n := range c.nodes {
			n.addRoute("::/0", c.nodeAddr6(9).String(), "eth0")
			rules := fmt.Sprintf(countLeaks, c.topo.Peers[0].Remote[0].As, c.topo.Peers[0].Remote[1].As)
			if out := n.command("nft", rules+"; add table inet spillway-count-spillway0"); out != "" {
				t.Fatal(out)
			}
			n.runUpgradeStep(startLegacy, c.nodeTopology(j))
		}
	}

	return w
}

func (w *testNetwork) upgradeNode(c *cluster, j int, killed bool) {
	w.t.Helper()
	n := c.nodes[j]
	starting := c.nodeTopology(j) // a new agent does not know at first which nodes hold the slots
	clear(starting.Slots)
	n.runUpgradeStep(stopLegacy, starting)
	if killed {
		n.runUpgradeStep(interrupt, starting)
		w.probeIsolation(c, j)
	}

	n.setTopology(starting)
	w.probeIsolation(c, j)
	n.setTopology(c.nodeTopology(j))
	w.probeIsolation(c, j)
	n.expectNoLegacyNames()
}

// probeIsolation sends packets from the node's pod to the peer, for countLeaks, and checks that the peer cannot reach
// the node itself.
func (w *testNetwork) probeIsolation(c *cluster, j int) {
	w.t.Helper()
	peer := w.clusters[1-c.index]
	for _, to := range podEndpoints(peer, c, 0) {
		c.pods[j].call(probeRequest{"udp", to, 10, true})
	}
	node := mapAddr(c.nodeAddr(j), c.cidrs()[2], aliasAll(c, peer, c.cidrs()[2]))
	if got := peer.pods[0].call(probeRequest{"tcp", netip.AddrPortFrom(node, podPort), 10, true}); !strings.HasPrefix(got, "error") {
		w.t.Errorf("the peer reaches node %d of %s", j, c.id)
	}
}

// podEndpoints returns the IPv4 and IPv6 endpoints of pod j of c, as its peer sees them.
func podEndpoints(c, peer *cluster, j int) (endpoints []netip.AddrPort) {
	for k, addr := range []netip.Addr{c.podAddr(j), c.podAddr6(j)} {
		endpoints = append(endpoints, netip.AddrPortFrom(mapAddr(addr, c.cidrs()[k], aliasAll(c, peer, c.cidrs()[k])), podPort))
	}
	return endpoints
}

func (w *testNetwork) checkStreams(when string) {
	w.t.Helper()
	a := w.clusters[0]
	b := w.clusters[1]
	targets := append(podEndpoints(b, a, 0), podEndpoints(b, a, 1)...)
	targets = append(targets, netip.MustParseAddrPort("100.101.1.1:443"))
	for i, pod := range a.pods {
		for _, to := range targets {
			if got := pod.call(probeRequest{Proto: "stream", To: to}); got != "<nil>" {
				w.t.Fatalf("%s: stream from pod %d to %s: %s", when, i, to, got)
			}
		}
	}
}

func (p *process) runUpgradeStep(action string, topo Topology) {
	p.t.Helper()
	data, err := json.Marshal(upgradeStep{action, topo})
	if err != nil {
		p.t.Fatal(err)
	}
	var got string
	p.request("upgrade "+string(data), &got)
	if got != "<nil>" {
		p.t.Fatalf("%s on %s of %s: %s", action, topo.Self, topo.ClusterID, got)
	}
}

func (p *process) expectNoLegacyNames() {
	p.t.Helper()
	if _, err := p.nftables().ListTableOfFamily("spillway-count-spillway0", nftables.TableFamilyINet); err == nil {
		p.t.Error("the counting table of an earlier release is left")
	}
	const list = "{ ip link; ip rule; ip -6 rule; ls /run/wireguard; } 2>&1 | grep -E 'spillway([0-9]|-vx|-dns)'"
	if out := p.command("sh", "-c", list); out != "" {
		p.t.Errorf("names of an earlier release are left:\n%s", out)
	}
}
