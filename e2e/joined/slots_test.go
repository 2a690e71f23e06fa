//go:build linux

package joined

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/tunnel/report"
)

const (
	gatewayRate = "20mbit" // per gateway; twice this is still far below the CPU limit of a busy host
	flowsPerPod = 12       // with fewer, nearly all flows sometimes hash to one gateway
)

// TestTwoGateways checks that, with two slots, both gateways carry pod traffic in both directions.
func TestTwoGateways(t *testing.T) {
	env := sharedEnv(t)
	home, away := env.limitedGateways(t)
	defer env.setGatewaySlots(t, 2)()
	env.awaitBothGateways(t, home, away)
}

// limitedGateways limits every gateway of east and west to gatewayRate until the test ends, and returns two pods in
// each cluster.
func (env *testEnv) limitedGateways(t testing.TB) (home, away []*caller) {
	t.Helper()
	ns := env.createNamespace(t, "home", "away")
	home = env.createPods(t, ns, "home", "", 2)
	away = env.createPods(t, ns, "away", west, 2)
	for _, h := range home {
		for _, a := range away {
			env.awaitBidirectional(t, h, a)
		}
	}

	for _, c := range []string{east, west} {
		t.Cleanup(env.limitNodes(t, c))
	}
	return home, away
}

// awaitBothGateways floods the tunnel until each gateway of east has sent and received far more than probes amount to.
func (env *testEnv) awaitBothGateways(t testing.TB, home, away []*caller) {
	t.Helper()
	const minBytes = 1 << 20
	env.awaitSlots(t, 2)
	before := env.transferred(t)
	framework.Eventually(t, waitTimeout, "both gateways carry traffic", func(context.Context) error {
		env.floodAll(t, home, away, time.Second)
		for node, now := range env.transferred(t) {
			if was := before[node]; now.RxBytes < was.RxBytes+minBytes || now.TxBytes < was.TxBytes+minBytes {
				return fmt.Errorf("%s went from %d to %d bytes received, and from %d to %d sent", node, was.RxBytes,
					now.RxBytes, was.TxBytes, now.TxBytes)
			}
		}
		return nil
	})
}

// transferred returns the WireGuard byte counters of each node of east for its tunnel to west.
func (env *testEnv) transferred(t testing.TB) map[string]report.Peer {
	t.Helper()
	out := map[string]report.Peer{}
	for _, node := range env.clusters[east].Nodes {
		r, err := env.agentReport(t.Context(), node)
		if err != nil {
			t.Fatal(err)
		}

		var sum report.Peer
		for _, p := range r.Tunnel.Peers {
			if p.Peer == west {
				sum.RxBytes = sum.RxBytes + p.RxBytes
				sum.TxBytes = sum.TxBytes + p.TxBytes
			}
		}
		out[node] = sum
	}

	return out
}

// limitNodes limits the UDP traffic that each node of a cluster receives from the WAN to gatewayRate. Traffic within
// the cluster is not limited. It returns a function that removes the limit.
func (env *testEnv) limitNodes(t testing.TB, cluster string) (restore func()) {
	t.Helper()
	plan := env.clusterPlan(cluster)
	script := fmt.Sprintf("tc qdisc replace dev %s root handle 1: htb default 99\ntc class add dev %s parent 1: classid 1:99 htb rate 10gbit\n",
		plan.Bridge, plan.Bridge)
	for i, n := range plan.Nodes {
		script += fmt.Sprintf("tc class add dev %s parent 1: classid 1:%d htb rate 10gbit\n", plan.Bridge, i+1)
		script += fmt.Sprintf("tc qdisc add dev %s parent 1:%d tbf rate %s burst 64kb latency 50ms\n", plan.Bridge, i+1, gatewayRate)
		script += fmt.Sprintf("tc filter add dev %s parent 1: protocol ip u32 match ip dst %s/32 match ip protocol 17 0xff flowid 1:%d\n",
			plan.Bridge, n.Addr, i+1)
	}

	env.runOnRouter(t, script)
	return func() { env.runOnRouter(t, "tc qdisc del dev "+plan.Bridge+" root") }
}

// floodAll floods between all pod pairs at once, and returns the total bytes per second from home to away, then from
// away to home.
func (env *testEnv) floodAll(t testing.TB, home, away []*caller, duration time.Duration) (rate [2]float64) {
	t.Helper()
	for direction, pods := range [2][2][]*caller{{away, home}, {home, away}} {
		for i, c := range pods[0] {
			to := pods[1][i].addr
			if direction == 0 {
				to = env.aliasOf(t, west, east, to)
			}
			if err := c.send(call{Proto: "flood", To: netip.AddrPortFrom(to, podPort), Size: flowsPerPod, Duration: duration}); err != nil {
				t.Fatal(err)
			}
		}

		for _, c := range pods[0] {
			a, err := c.result()
			if err != nil || a.Error != "" {
				t.Errorf("flood of %s: %v %s", c.pod, err, a.Error)
			}
			rate[direction] += float64(a.Bytes) / duration.Seconds()
		}
	}

	return rate
}

// setGatewaySlots restarts the controllers of east and west with count active gateways. It returns a function that
// restores the original controllers.
func (env *testEnv) setGatewaySlots(t testing.TB, count int) (restore func()) {
	t.Helper()
	var controllers []*lab.Proc
	for _, name := range []string{east, west} {
		s := env.clusters[name]
		if err := s.Kill(t.Context(), lab.Spillwayd); err != nil {
			t.Fatal(err)
		}

		kubeconfig, err := s.InstallSpillway(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		p, err := env.lab.Start(t.Context(), lab.Process{
			Name: fmt.Sprintf("%s-spillwayd-%d", name, count), Path: env.bin + "/spillwayd",
			Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", name, "--gateways", fmt.Sprint(count)},
		})
		if err != nil {
			t.Fatal(err)
		}
		controllers = append(controllers, p)
	}

	return func() {
		for i, name := range []string{east, west} {
			if err := controllers[i].Stop(context.Background()); err != nil {
				t.Error(err)
			}
			if err := env.clusters[name].Restart(context.Background(), lab.Spillwayd); err != nil {
				t.Error(err)
			}
		}
		env.awaitSlots(t, 1)
	}
}

// awaitSlots waits until every agent of east and west reports count distinct slot holders, and all paths between the
// two are up.
func (env *testEnv) awaitSlots(t testing.TB, count int) {
	t.Helper()
	framework.Eventually(t, waitTimeout, fmt.Sprintf("%d active gateways in both clusters", count), func(ctx context.Context) error {
		for _, name := range []string{east, west} {
			up := 0
			for _, node := range env.clusters[name].Nodes {
				r, err := env.agentReport(ctx, node)
				if err != nil {
					return err
				}
				if len(r.Holders) != count || (count > 1 && r.Holders[0] == r.Holders[1]) ||
					strings.Contains(strings.Join(r.Holders, ",")+",", ",,") {
					return fmt.Errorf("%s reports holders %v", node, r.Holders)
				}

				for _, p := range r.Paths {
					if p.Up && (p.Peer == east || p.Peer == west) {
						up++
					}
				}
			}

			if up != count {
				return fmt.Errorf("%d paths of %s are up", up, name)
			}
		}

		return nil
	})
}
