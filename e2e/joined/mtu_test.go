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
	// pathRate limits the path in bulk tests, so that they measure the network and not the CPU. On a single host that
	// runs all endpoints, small packets cost more CPU than large ones.
	pathRate   = "50mbit"
	defaultMTU = 1500
)

// TestPathMTU checks that bulk TCP passes at any path MTU, with and without ICMP, and that the tunnel's MTU follows the
// path when it shrinks.
func TestPathMTU(t *testing.T) {
	env := sharedEnv(t)
	home, away := env.limitedPath(t)
	for _, icmp := range []bool{false, true} {
		for _, mtu := range framework.ShortOrLong([]int{9000, 1280}, []int{9000, defaultMTU, 1400, 1280}) {
			env.changePathMTU(t, mtu, icmp, home, away)
		}
	}
}

// limitedPath limits the path between east and west to pathRate until the test ends. It returns a pod on each node of
// east, and a bulk server in west.
func (env *testEnv) limitedPath(t testing.TB) (home []*caller, away *caller) {
	t.Helper()
	ns := env.createNamespace(t, "home", "away")
	home = env.createPods(t, ns, "home", "", 2)
	away = env.createPods(t, ns, "away", west, 1)[0]
	env.awaitConnectivity(t, home, []*caller{away})
	env.startBulkServer(t, away)
	t.Cleanup(func() { env.setPathMTU(t, defaultMTU, true) })

	for _, c := range []string{east, west} {
		bridge := env.clusterPlan(c).Bridge
		env.runOnRouter(t, "tc qdisc replace dev "+bridge+" root tbf rate "+pathRate+" burst 64kb latency 50ms")
		t.Cleanup(func() { env.runOnRouter(t, "tc qdisc del dev "+bridge+" root") })
	}

	framework.Eventually(t, waitTimeout, "bulk TCP passes", func(ctx context.Context) error { return env.tryBulk(ctx, home[0], away) })
	return home, away
}

// changePathMTU sets the path MTU, and waits until the tunnel has adapted and bulk TCP passes from every pod of home.
func (env *testEnv) changePathMTU(t testing.TB, mtu int, icmp bool, home []*caller, away *caller) {
	t.Helper()
	env.setPathMTU(t, mtu, icmp)
	what := fmt.Sprintf("path MTU %d, ICMP %t: ", mtu, icmp)
	for _, h := range home {
		framework.Eventually(t, waitTimeout, what+"bulk TCP passes from "+h.node,
			func(ctx context.Context) error { return env.tryBulk(ctx, h, away) })
	}

	framework.Eventually(t, waitTimeout, what+"the tunnel is up and needs no fragments", func(ctx context.Context) error {
		if tunnelMTU := env.tunnelMTU(t); tunnelMTU >= mtu {
			return fmt.Errorf("the MTU inside the tunnel is %d", tunnelMTU)
		}
		return env.clusters[east].tunnelUpIs(true, west)(ctx)
	})
}

// setPathMTU sets the MTU between east and west in both directions, and whether the router sends ICMP errors for
// oversized packets. It flushes the path MTUs that nodes have cached.
func (env *testEnv) setPathMTU(t testing.TB, mtu int, icmp bool) {
	t.Helper()
	e := env.clusterPlan(east)
	p := env.clusterPlan(west)
	script := "nft 'add table inet pathmtu; delete table inet pathmtu'\n"
	if !icmp {
		script += "nft 'add table inet pathmtu; add chain inet pathmtu output { type filter hook output priority 0; }; " +
			"add rule inet pathmtu output icmp type destination-unreachable drop'\n"
	}

	for i, direction := range [][2]realnode.ClusterPlan{{e, p}, {p, e}} {
		from := direction[0]
		to := direction[1]
		table := 101 + i
		script += fmt.Sprintf("ip rule del priority %d 2>/dev/null || true\n", table)
		if mtu < defaultMTU {
			script += fmt.Sprintf("ip route replace %s dev %s table %d mtu lock %d\nip rule add priority %d from %s lookup %d\n",
				to.NodeCIDR, to.Bridge, table, mtu, table, from.NodeCIDR, table)
		}
	}

	linkMTU := max(mtu, defaultMTU)
	for _, c := range []string{east, west} {
		plan := env.clusterPlan(c)
		for _, n := range plan.Nodes {
			script += fmt.Sprintf("ip link set %s mtu %d\n", n.Port, linkMTU)
		}
		script += fmt.Sprintf("ip link set %s mtu %d\n", plan.Bridge, linkMTU)
	}

	env.runOnRouter(t, script)
	for _, c := range []string{east, west} {
		for _, n := range env.clusterPlan(c).Nodes {
			env.mustNodeShell(t, n.Name, fmt.Sprintf("ip link set eth0 mtu %d; ip route flush cache", linkMTU))
		}
	}
}

// tunnelMTU returns the MTU of the tunnel to west, as reported by east's active gateway.
func (env *testEnv) tunnelMTU(t testing.TB) int {
	t.Helper()
	r, err := env.agentReport(t.Context(), env.slotHolder(t, east))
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
