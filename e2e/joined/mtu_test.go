//go:build linux

package joined

import (
	"context"
	"fmt"
	"testing"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

const (
	// pathRate limits the way of every test of bulk, so that the network is measured and not the processor: small packets
	// cost one machine that plays all ends more than large ones.
	pathRate = "50mbit"
	cleanMTU = 1500
)

// TestPathMTU: bulk TCP passes at any path MTU, with and without ICMP, and the tunnel's MTU fits the path. The path shrinks under
// a tunnel that had found it larger.
func TestPathMTU(t *testing.T) {
	w := theWorld(t)
	home, away := w.limitedPath(t)
	for _, icmp := range []bool{false, true} {
		for _, mtu := range framework.Times([]int{9000, 1280}, []int{9000, cleanMTU, 1400, 1280}) {
			w.changePathMTU(t, mtu, icmp, home, away)
		}
	}
}

// limitedPath limits the path between east and west to pathRate until the test ends. It returns a pod on each node of east, and a
// bulk server in west.
func (w *world) limitedPath(t testing.TB) (home []*caller, away *caller) {
	t.Helper()
	ns := w.namespace(t, "home", "away")
	home, away = w.pods(t, ns, "home", "", 2), w.pods(t, ns, "away", west, 1)[0]
	w.opened(t, home, []*caller{away})
	w.bulkServer(t, away)
	t.Cleanup(func() { w.path(t, cleanMTU, true) })
	for _, c := range []string{east, west} {
		device := w.planOf(c).Bridge
		w.router(t, "tc qdisc replace dev "+device+" root tbf rate "+pathRate+" burst 64kb latency 50ms")
		t.Cleanup(func() { w.router(t, "tc qdisc del dev "+device+" root") })
	}
	framework.Eventually(t, soon, "bulk passes", func(ctx context.Context) error { return w.tryBulk(ctx, home[0], away) })
	return home, away
}

// changePathMTU changes the path, and waits until the tunnel has adapted and bulk passes from every pod of home.
func (w *world) changePathMTU(t testing.TB, mtu int, icmp bool, home []*caller, away *caller) {
	t.Helper()
	w.path(t, mtu, icmp)
	what := fmt.Sprintf("path MTU %d, ICMP %t: ", mtu, icmp)
	for _, h := range home {
		framework.Eventually(t, soon, what+"bulk passes from "+h.node, func(ctx context.Context) error { return w.tryBulk(ctx, h, away) })
	}
	framework.Eventually(t, soon, what+"the tunnel is up and needs no fragments", func(ctx context.Context) error {
		if inside := w.inside(t); inside >= mtu {
			return fmt.Errorf("the MTU inside the tunnel is %d", inside)
		}
		return w.sides[east].is(true, west)(ctx)
	})
}

// path sets what the way between east and west carries, both ways, and whether the router says so when a packet is too
// large. What nodes have learned of it is forgotten.
func (w *world) path(t testing.TB, mtu int, told bool) {
	t.Helper()
	e, p := w.planOf(east), w.planOf(west)
	line := "nft 'add table inet pathmtu; delete table inet pathmtu'\n"
	if !told {
		line += "nft 'add table inet pathmtu; add chain inet pathmtu output { type filter hook output priority 0; }; " +
			"add rule inet pathmtu output icmp type destination-unreachable drop'\n"
	}
	for i, way := range [][2]realnode.ClusterPlan{{e, p}, {p, e}} {
		from, to, table := way[0], way[1], 101+i
		line += fmt.Sprintf("ip rule del priority %d 2>/dev/null || true\n", table)
		if mtu < cleanMTU {
			line += fmt.Sprintf("ip route replace %s dev %s table %d mtu lock %d\nip rule add priority %d from %s lookup %d\n",
				to.NodeRange, to.Bridge, table, mtu, table, from.NodeRange, table)
		}
	}
	device := max(mtu, cleanMTU)
	for _, c := range []string{east, west} {
		plan := w.planOf(c)
		for _, n := range plan.Nodes {
			line += fmt.Sprintf("ip link set %s mtu %d\n", n.Port, device)
		}
		line += fmt.Sprintf("ip link set %s mtu %d\n", plan.Bridge, device)
	}
	w.router(t, line)
	for _, c := range []string{east, west} {
		for _, n := range w.planOf(c).Nodes {
			w.onNode(t, n.Name, fmt.Sprintf("ip link set eth0 mtu %d; ip route flush cache", device))
		}
	}
}

// inside is the MTU of the tunnel to west, as the holder of east's slot found it.
func (w *world) inside(t testing.TB) int {
	t.Helper()
	r, err := w.report(t.Context(), w.holder(t, east))
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range r.Paths {
		if p.Peer == west {
			return p.MTU
		}
	}
	return 0
}
