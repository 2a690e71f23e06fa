//go:build linux && privileged

package tunnel

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// captured returns the numbers that a set of the nftables table "capture" has collected.
func (p *process) captured(set string) []int {
	p.t.Helper()
	var out struct {
		Nftables []struct {
			Set struct {
				Elem []json.RawMessage `json:"elem"`
			} `json:"set"`
		} `json:"nftables"`
	}

	if err := json.Unmarshal([]byte(p.command("nft", "-j", "list", "set", "inet", "capture", set)), &out); err != nil {
		p.t.Fatal(err)
	}

	var values []int
	for _, part := range out.Nftables {
		for _, e := range part.Set.Elem {
			var value int
			if err := json.Unmarshal(e, &value); err != nil {
				p.t.Fatal(err)
			}
			values = append(values, value)
		}
	}

	slices.Sort(values)
	return values
}

// TestSlots_SymmetricFlows checks that flows are spread over two gateways, and that replies return through the gateway
// that forwarded the request, which alone has the conntrack entry.
func TestSlots_SymmetricFlows(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 2)
	for from, to := range map[int]int{0: 1, 1: 0} {
		a := w.clusters[from]
		b := w.clusters[to]
		for k, n := range a.nodes {
			n.command("nft", fmt.Sprintf(`
				add table inet capture; delete table inet capture; add table inet capture
				add set inet capture sent { type inet_service; flags dynamic; }
				add set inet capture received { type inet_service; flags dynamic; }
				add set inet capture flows { typeof tcp sequence; flags dynamic; }
				add chain inet capture before { type filter hook prerouting priority -300; }
				add chain inet capture after { type filter hook postrouting priority 300; }
				add rule inet capture before iifname %[1]q tcp sport %[2]d add @received { tcp dport }
				add rule inet capture after oifname %[1]q tcp dport %[2]d tcp flags == syn add @flows { tcp sequence }
				add rule inet capture after oifname %[1]q tcp dport %[2]d add @sent { tcp sport }`, DeviceName(k), podPort))
		}

		const calls = 60
		for i := range calls {
			family := i / 2 % 2
			j := i % 2
			target := mapAddr(b.podAddr(j), b.cidrs()[0], aliasAll(b, a, b.cidrs()[0]))
			if family == 1 {
				target = mapAddr(b.podAddr6(j), b.cidrs()[1], aliasAll(b, a, b.cidrs()[1]))
			}
			if got := a.pods[i/4%2].call(probeRequest{"tcp", netip.AddrPortFrom(target, podPort), 10,
				false}); strings.HasPrefix(got, "error") {
				t.Errorf("%s does not answer: %s", target, got)
			}
		}

		total := 0
		for k, n := range a.nodes {
			sent := n.captured("sent")
			received := n.captured("received")
			if !slices.Equal(sent, received) {
				t.Errorf("slot %d of %s: requests left from ports %v, replies arrived for ports %v", k, a.id, sent, received)
			}

			// Flows are counted by their initial sequence number, because flows of different addresses share ports.
			flows := len(n.captured("flows"))
			if flows < calls/5 {
				t.Errorf("slot %d of %s has %d of %d flows: they are not balanced", k, a.id, flows, calls)
			}
			total += flows
		}

		if total != calls {
			t.Errorf("%d of %d flows were seen", total, calls)
		}
	}
}

// TestSlots_Move checks that the peer follows when a gateway takes over another's slot and key.
func TestSlots_Move(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 2)
	a := w.clusters[0]
	b := w.clusters[1]
	w.checkConnectivity(a, b, aliasAll)

	for _, holders := range [][2]int{{0, 0}, {1, 1}, {1, 0}} {
		for k, node := range holders {
			a.topo.Slots[k].Holder = a.topo.Nodes[node].Name
		}
		for _, j := range []int{0, 1} {
			a.nodes[j].setTopology(a.nodeTopology(j))
		}
		w.checkConnectivity(a, b, aliasAll)
		w.checkConnectivity(b, a, aliasAll)
	}
}

// TestSlots_MoveKeepsClosingConnections: the first segment of a connection that a new gateway sees is a FIN, which its
// conntrack finds invalid. kube-proxy drops such packets.
func TestSlots_MoveKeepsClosingConnections(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)
	a := w.clusters[0]
	b := w.clusters[1]

	for _, n := range a.nodes {
		n.command("nft", `add table inet proxy; add chain inet proxy forward { type filter hook forward priority 0; }
			add rule inet proxy forward ct state invalid drop`)
	}

	a.pods[0].idle("dial", mapAddr(b.podAddr(0), b.cidrs()[0], aliasAll(b, a, b.cidrs()[0])))
	a.topo.Slots[0].Holder = a.topo.Nodes[1].Name
	for j, n := range a.nodes {
		n.setTopology(a.nodeTopology(j))
	}

	w.checkConnectivity(a, b, aliasAll)
	b.pods[0].idle("close", netip.IPv4Unspecified())
	a.pods[0].idle("closed", netip.IPv4Unspecified())
}

// TestAPI_TwoGateways: every connection to the API server works, whichever slot its source port selects.
func TestAPI_TwoGateways(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 2)
	a := w.clusters[0]
	b := w.clusters[1]
	service := alias("10.96.0.1/32", "100.101.1.1/32")
	a.topo.Peers[0].Remote = append(a.topo.Peers[0].Remote, service)
	b.topo.Peers[0].Local = append(b.topo.Peers[0].Local, service)
	b.topo.API = API{Service: netip.MustParseAddrPort("10.96.0.1:443"),
		Endpoints: []netip.AddrPort{netip.AddrPortFrom(b.nodeAddr(1), podPort)}}

	for _, c := range w.clusters {
		for j, n := range c.nodes {
			n.setTopology(c.nodeTopology(j))
		}
	}

	for i := range 32 {
		if got := a.pods[i%2].call(probeRequest{"tcp", netip.AddrPortFrom(service.As.Addr(), 443), 10,
			false}); strings.HasPrefix(got, "error") {
			t.Fatalf("connection %d: %s", i, got)
		}
	}
}
