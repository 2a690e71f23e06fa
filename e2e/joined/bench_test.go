//go:build linux

package joined

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// Each benchmark runs its scenario once, whatever b.N is:
//
//	go test -run '^$' -bench . -benchtime 1x -p 1 ./e2e/joined

// reportMetrics reports values by unit, and hides ns/op, which would include the setup.
func reportMetrics(b *testing.B, metrics map[string]float64) {
	b.ReportMetric(0, "ns/op")
	for unit, value := range metrics {
		b.ReportMetric(value, unit)
	}
}

// BenchmarkDown measures how long both sides take to report a change of the path in TunnelUp.
func BenchmarkDown(b *testing.B) {
	down, up := theWorld(b).cutAndHeal(b)
	reportMetrics(b, map[string]float64{"down-s": down.Seconds(), "up-s": up.Seconds()})
}

// BenchmarkEndpointsOfALostPeer measures how long a provider takes to change the readiness of the endpoints of a lost consumer.
func BenchmarkEndpointsOfALostPeer(b *testing.B) {
	lost, back := theWorld(b).loseEndpoints(b)
	reportMetrics(b, map[string]float64{"unready-s": lost.Seconds(), "ready-s": back.Seconds()})
}

// BenchmarkExchange measures the time from a new ServiceExport to an answer in the peer (the median), and from a change of endpoints
// to the imported EndpointSlice, among 20 exports (1,000 in the long form).
func BenchmarkExchange(b *testing.B) {
	x := newExchange(b, theWorld(b))
	took := make([]time.Duration, framework.Times(5, 49))
	for i := range took {
		took[i] = x.exportNew(b, fmt.Sprintf("new-%d", i))
	}
	slices.Sort(took)
	framework.Eventually(b, soon, "the deleted exports are no longer imported", x.importsNoEndpoints)
	reportMetrics(b, map[string]float64{"export-s": took[len(took)/2].Seconds(), "endpoint-s": x.changeOneOfMany(b).Seconds()})
}

func (x *exchange) importsNoEndpoints(ctx context.Context) error {
	list, err := x.sides[east].Kube.DiscoveryV1().EndpointSlices(x.ns).List(ctx, metav1.ListOptions{LabelSelector: mcs.LabelSourceCluster})
	if err == nil && len(list.Items) > 0 {
		err = fmt.Errorf("east imports %d EndpointSlices", len(list.Items))
	}
	return err
}

// BenchmarkFailover measures how long UDP gets no reply, and how long a TCP connection stalls, when the active gateway fails.
func BenchmarkFailover(b *testing.B) {
	b.Run("AgentKilled", func(b *testing.B) {
		w := theWorld(b)
		home, away := w.connectedPods(b)
		outage, stall := w.killGatewayAgent(b, home, away)
		reportMetrics(b, map[string]float64{"outage-s": outage.Seconds(), "tcp-stall-s": stall.Seconds()})
	})
	b.Run("NodeKilled", func(b *testing.B) {
		outage, stall := theWorld(b).killGatewayNode(b)
		reportMetrics(b, map[string]float64{"outage-s": outage.Seconds(), "tcp-stall-s": stall.Seconds()})
	})
}

// BenchmarkPathMTU measures bulk TCP at a path MTU of 1280 relative to one of 1500: the worst ratio over both nodes and directions.
func BenchmarkPathMTU(b *testing.B) {
	w := theWorld(b)
	home, away := w.limitedPath(b)
	throughput := func(from *caller) (up, down float64) {
		ctx, cancel := context.WithTimeout(b.Context(), soon)
		defer cancel()
		up, down, err := w.bulk(ctx, from, away, time.Second)
		if err != nil {
			b.Fatal(err)
		}
		return up, down
	}
	cleanUp, cleanDown := throughput(home[0])
	worstRatio := func(icmp bool) float64 {
		w.changePathMTU(b, 9000, icmp, home, away)
		w.changePathMTU(b, 1280, icmp, home, away)
		var ratios []float64
		for _, h := range home {
			up, down := throughput(h)
			ratios = append(ratios, up/cleanUp, down/cleanDown)
		}
		return slices.Min(ratios)
	}
	reportMetrics(b, map[string]float64{"no-icmp-throughput-ratio": worstRatio(false), "icmp-throughput-ratio": worstRatio(true)})
}

// BenchmarkTwoGateways measures the throughput of two active gateways relative to one, each limited to gatewayRate.
func BenchmarkTwoGateways(b *testing.B) {
	const floodFor = 3 * time.Second
	w := theWorld(b)
	home, away := w.limitedGateways(b)
	one := w.together(b, home, away, floodFor)
	defer w.slots(b, 2)()
	w.awaitBothGateways(b, home, away)
	two := w.together(b, home, away, floodFor)
	reportMetrics(b, map[string]float64{"out-throughput-ratio": two[0] / one[0], "in-throughput-ratio": two[1] / one[1]})
}
