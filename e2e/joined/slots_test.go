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
	gatewayRate = "20mbit" // of each gateway: two of them are far below what the processor can do, also of a busy machine
	flows       = 12       // of each pod: of a few, nearly all meet at one gateway now and then
)

// TestTwoGateways: with two slots, both gateways carry the flows of pods, in both directions.
func TestTwoGateways(t *testing.T) {
	w := theWorld(t)
	home, away := w.limitedGateways(t)
	defer w.slots(t, 2)()
	w.awaitBothGateways(t, home, away)
}

// limitedGateways limits every gateway of east and west to gatewayRate until the test ends, and returns two pods in each cluster.
func (w *world) limitedGateways(t testing.TB) (home, away []*caller) {
	t.Helper()
	ns := w.namespace(t, "home", "away")
	home, away = w.pods(t, ns, "home", "", 2), w.pods(t, ns, "away", west, 2)
	for _, h := range home {
		for _, a := range away {
			w.meet(t, h, a)
		}
	}
	for _, c := range []string{east, west} {
		t.Cleanup(w.limitNodes(t, c))
	}
	return home, away
}

// awaitBothGateways floods the tunnel until each gateway of east has sent and received far more than probes amount to.
func (w *world) awaitBothGateways(t testing.TB, home, away []*caller) {
	t.Helper()
	const minBytes = 1 << 20
	w.awaitSlots(t, 2)
	before := w.transferred(t)
	framework.Eventually(t, soon, "both gateways carry traffic", func(context.Context) error {
		w.together(t, home, away, time.Second)
		for node, now := range w.transferred(t) {
			if was := before[node]; now.RxBytes < was.RxBytes+minBytes || now.TxBytes < was.TxBytes+minBytes {
				return fmt.Errorf("%s went from %d to %d bytes received, and from %d to %d sent", node, was.RxBytes, now.RxBytes, was.TxBytes, now.TxBytes)
			}
		}
		return nil
	})
}

// transferred returns the WireGuard byte counters of each node of east for its tunnel to west.
func (w *world) transferred(t testing.TB) map[string]report.Peer {
	t.Helper()
	out := map[string]report.Peer{}
	for _, node := range w.sides[east].Nodes {
		r, err := w.report(t.Context(), node)
		if err != nil {
			t.Fatal(err)
		}
		var sum report.Peer
		for _, p := range r.Tunnel.Peers {
			if p.Peer == west {
				sum.RxBytes, sum.TxBytes = sum.RxBytes+p.RxBytes, sum.TxBytes+p.TxBytes
			}
		}
		out[node] = sum
	}
	return out
}

// limitNodes has each node of a cluster receive at most gatewayRate from the wide-area network; its own network is not
// limited. It returns what ends that.
func (w *world) limitNodes(t testing.TB, cluster string) (end func()) {
	t.Helper()
	plan := w.planOf(cluster)
	line := fmt.Sprintf("tc qdisc replace dev %s root handle 1: htb default 99\ntc class add dev %s parent 1: classid 1:99 htb rate 10gbit\n", plan.Bridge, plan.Bridge)
	for i, n := range plan.Nodes {
		line += fmt.Sprintf("tc class add dev %s parent 1: classid 1:%d htb rate 10gbit\n", plan.Bridge, i+1)
		line += fmt.Sprintf("tc qdisc add dev %s parent 1:%d tbf rate %s burst 64kb latency 50ms\n", plan.Bridge, i+1, gatewayRate)
		line += fmt.Sprintf("tc filter add dev %s parent 1: protocol ip u32 match ip dst %s/32 match ip protocol 17 0xff flowid 1:%d\n", plan.Bridge, n.Addr, i+1)
	}
	w.router(t, line)
	return func() { w.router(t, "tc qdisc del dev "+plan.Bridge+" root") }
}

// together is what all flows of these pods move at once, there and then back, bytes per second.
func (w *world) together(t testing.TB, home, away []*caller, floodFor time.Duration) (rate [2]float64) {
	t.Helper()
	for way, pull := range [2][2][]*caller{{away, home}, {home, away}} {
		for i, c := range pull[0] {
			to := pull[1][i].addr
			if way == 0 {
				to = w.seen(t, west, east, to)
			}
			if err := c.begin(call{Proto: "flood", To: netip.AddrPortFrom(to, podPort), Size: flows, For: floodFor}); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range pull[0] {
			a, err := c.result()
			if err != nil || a.Error != "" {
				t.Errorf("flood of %s: %v %s", c.pod, err, a.Error)
			}
			rate[way] += float64(a.Bytes) / floodFor.Seconds()
		}
	}
	return rate
}

// slots runs the controllers of east and west with so many active gateways. It returns what ends that.
func (w *world) slots(t testing.TB, count int) (end func()) {
	t.Helper()
	var others []*lab.Proc
	for _, name := range []string{east, west} {
		s := w.sides[name]
		if err := s.Kill(t.Context(), lab.Spillwayd); err != nil {
			t.Fatal(err)
		}
		kubeconfig, err := s.InstallSpillway(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		p, err := w.lab.Start(t.Context(), lab.Process{
			Name: fmt.Sprintf("%s-spillwayd-%d", name, count), Path: w.bin + "/spillwayd",
			Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", name, "--gateways", fmt.Sprint(count)},
		})
		if err != nil {
			t.Fatal(err)
		}
		others = append(others, p)
	}
	return func() {
		for i, name := range []string{east, west} {
			if err := others[i].Stop(context.Background()); err != nil {
				t.Error(err)
			}
			if err := w.sides[name].Restart(context.Background(), lab.Spillwayd); err != nil {
				t.Error(err)
			}
		}
		w.awaitSlots(t, 1)
	}
}

// awaitSlots waits until each agent of east and west knows so many holders, all different nodes, and each path of the
// pair is up.
func (w *world) awaitSlots(t testing.TB, count int) {
	t.Helper()
	framework.Eventually(t, soon, fmt.Sprintf("%d active gateways in both clusters", count), func(ctx context.Context) error {
		for _, name := range []string{east, west} {
			up := 0
			for _, node := range w.sides[name].Nodes {
				r, err := w.report(ctx, node)
				if err != nil {
					return err
				}
				if len(r.Holders) != count || (count > 1 && r.Holders[0] == r.Holders[1]) || strings.Contains(strings.Join(r.Holders, ",")+",", ",,") {
					return fmt.Errorf("%s says holders %v", node, r.Holders)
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
