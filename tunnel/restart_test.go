//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRestartKeepsIdleConnections restarts the agent of every node under idle TCP connections. The server sends first
// afterwards.
func TestRestartKeepsIdleConnections(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		peerCIDR  string
		as        aliasFunc
		slots     int
		setup     func(w *testNetwork) // before the connections are opened
		whileDown func(w *testNetwork) // while the agents are down
	}{
		"overlapping CIDRs":                     {peerCIDR: "10.1.0.0/16", as: aliasAll, slots: 1},
		"Services exchanged":                    {peerCIDR: "10.2.0.0/16", as: aliasNodesOnly, slots: 1, setup: addHairpin},
		"Services exchanged, overlapping CIDRs": {peerCIDR: "10.1.0.0/16", as: aliasAll, slots: 1, setup: addHairpin},
		"Services exchanged, two gateways":      {peerCIDR: "10.1.0.0/16", as: aliasAll, slots: 2, setup: addHairpin},
		"an endpoint outside the cluster":       {peerCIDR: "10.1.0.0/16", as: aliasAll, slots: 1, setup: addExternalEndpoint},
		"nodes without pod CIDRs":               {peerCIDR: "10.1.0.0/16", as: aliasAll, slots: 1, setup: removePodCIDRs},
		"a CIDR is added meanwhile":             {peerCIDR: "10.1.0.0/16", as: aliasAll, slots: 1, whileDown: addPeerCIDR},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newIdleNetwork(t, "10.1.0.0/16", row.peerCIDR)
			w.join(row.as, row.slots)
			if row.setup != nil {
				row.setup(w)
			}

			w.dialIdle(w.clusters[0], w.clusters[1], row.as)
			w.dialIdle(w.clusters[1], w.clusters[0], row.as)
			if row.whileDown != nil {
				row.whileDown(w)
			}

			for _, c := range w.clusters {
				for j := range c.nodes {
					c.restartAgent(j)
				}
			}
			w.checkIdle()
		})
	}
}

// TestRestartKeepsIdleShortcuts: while the agent of a peer's gateway restarts, the shortcut to that peer is routed
// through home.
func TestRestartKeepsIdleShortcuts(t *testing.T) {
	t.Parallel()
	w := newIdleNetwork(t, "10.1.0.0/16", "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)
	west := w.clusters[0]
	home := w.clusters[1]
	far := w.clusters[2]
	toHome := &west.topo.Peers[0]
	toFar := &west.topo.Peers[1]
	shortcut := alias(far.podCIDR.String(), "100.120.0.0/16")
	route := func(via *Peer) {
		toHome.Remote = toHome.Remote[:3]
		toFar.Remote = toFar.Remote[:3]
		toFar.Shortcuts = nil
		via.Remote = append(via.Remote, shortcut)
		if via == toFar {
			via.Shortcuts = []Shortcut{{As: shortcut.As, Tenant: home.id}}
		}
		w.applyTopologies()
	}

	far.topo.Peers[0].Opened = []AllowedCIDR{{Alias: shortcut, Reachable: []netip.Addr{far.podAddr(0), far.podAddr(1)}}}
	route(toFar)
	for j, client := range west.pods {
		client.idle("dial", mapAddr(far.podAddr(j), shortcut.Range, shortcut.As))
	}

	route(toHome)
	far.restartAgent(0)
	route(toFar)
	w.checkIdle()
}

// newIdleNetwork opens only the servers' port, so that a segment for a client needs the conntrack entry of its
// connection.
func newIdleNetwork(t *testing.T, podCIDRs ...string) *testNetwork {
	t.Helper()
	w := newTestNetwork(t, podCIDRs...)
	for _, c := range w.clusters {
		c.onlyPort = idlePort
	}
	return w
}

// restartAgent replaces the Engine of node j. A new agent does not know at first which nodes hold the slots.
func (c *cluster) restartAgent(j int) {
	n := c.nodes[j]
	starting := c.nodeTopology(j)
	n.t.Helper()
	var failure string
	n.request("restart", &failure)
	if failure != "" {
		n.t.Fatal(failure)
	}

	clear(starting.Slots)
	n.setTopology(starting)
	n.setTopology(c.nodeTopology(j))
}

func (w *testNetwork) applyTopologies() {
	w.t.Helper()
	for _, c := range w.clusters {
		for j, n := range c.nodes {
			n.setTopology(c.nodeTopology(j))
		}
	}
}

// dialIdle connects every pod of one cluster to every pod of another, over IPv4 and IPv6.
func (w *testNetwork) dialIdle(from, to *cluster, as aliasFunc) {
	w.t.Helper()
	for _, client := range from.pods {
		for j := range to.nodes {
			for k, addr := range []netip.Addr{to.podAddr(j), to.podAddr6(j)} {
				client.idle("dial", mapAddr(addr, to.cidrs()[k], as(to, from, to.cidrs()[k])))
			}
		}
	}
}

func (w *testNetwork) checkIdle() {
	w.t.Helper()
	pods := slices.Clone(w.external)
	for _, c := range w.clusters {
		pods = append(pods, c.pods...)
	}
	for _, step := range []string{"push", "reply", "confirm"} {
		for _, pod := range pods {
			pod.idle(step, netip.IPv4Unspecified())
		}
	}
}

func (p *process) idle(step string, to netip.Addr) {
	p.t.Helper()
	if got := p.call(probeRequest{Proto: "idle " + step, To: netip.AddrPortFrom(to, idlePort)}); got != "<nil>" {
		p.t.Fatalf("idle connection, step %s: %s", step, got)
	}
}

// addHairpin lets the pods of the second cluster reach each other through the first, as for an exported Service, and
// connects two of them.
func addHairpin(w *testNetwork) {
	home := w.clusters[0]
	peer := w.clusters[1]
	atHome := home.topo.Peers[0].Remote[0].As
	hairpin := alias(atHome.String(), "100.120.0.0/16")
	server := mapAddr(peer.podAddr(1), peer.podCIDR, atHome)
	home.topo.Peers[0].Local = append(home.topo.Peers[0].Local, hairpin)
	home.topo.Peers[0].Doors = []AllowedPort{{server, unix.IPPROTO_TCP, idlePort}}
	peer.topo.Peers[0].Remote = append(peer.topo.Peers[0].Remote, hairpin)
	w.applyTopologies()

	for range 20 { // with two gateways, the source port decides the path
		peer.pods[0].idle("dial", mapAddr(server, hairpin.Range, hairpin.As))
	}
}

// addExternalEndpoint opens a server outside the first cluster to the second, and connects a pod to it.
func addExternalEndpoint(w *testNetwork) {
	home := w.clusters[0]
	peer := w.clusters[1]
	server := startProcess(w.t, "pod")
	external := alias("10.77.7.7/32", "100.101.2.2/32")
	connectVeth(w.t, w.wan, "external", server, "eth0")
	w.wan.addAddr("external", "10.77.7.1/24")
	server.addAddr("eth0", "10.77.7.7/24")
	server.addRoute("0.0.0.0/0", "10.77.7.1", "eth0")
	if _, err := server.out.ReadString('\n'); err != nil {
		w.t.Fatal(err)
	}

	w.external = append(w.external, server)
	home.topo.Peers[0].Local = append(home.topo.Peers[0].Local, external)
	home.topo.Peers[0].Doors = []AllowedPort{{external.Range.Addr(), unix.IPPROTO_TCP, idlePort}}
	peer.topo.Peers[0].Remote = append(peer.topo.Peers[0].Remote, external)
	w.applyTopologies()
	peer.pods[1].idle("dial", external.As.Addr())
}

func removePodCIDRs(w *testNetwork) {
	for _, c := range w.clusters {
		for j := range c.topo.Nodes {
			c.topo.Nodes[j].PodCIDRs = nil
		}
	}
	w.applyTopologies()
}

func addPeerCIDR(w *testNetwork) {
	peer := &w.clusters[0].topo.Peers[0]
	peer.Remote = append(peer.Remote, alias("10.9.0.0/16", "100.121.0.0/16"))
}
