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

// BenchmarkTunnelDown measures how long both sides take to report a change of the path in TunnelUp.
func BenchmarkTunnelDown(b *testing.B) {
	down, up := sharedEnv(b).partitionAndHeal(b)
	reportMetrics(b, map[string]float64{"down-s": down.Seconds(), "up-s": up.Seconds()})
}

// BenchmarkLostPeerEndpoints measures how long a provider takes to update the readiness of a lost consumer's endpoints.
func BenchmarkLostPeerEndpoints(b *testing.B) {
	lost, back := sharedEnv(b).loseEndpoints(b)
	reportMetrics(b, map[string]float64{"unready-s": lost.Seconds(), "ready-s": back.Seconds()})
}

// BenchmarkExchange measures the time from a new ServiceExport to an answer in the peer (the median), and from a change
// of endpoints to the imported EndpointSlice, among 20 exports (1,000 in the long form).
func BenchmarkExchange(b *testing.B) {
	x := newExchange(b, sharedEnv(b))
	took := make([]time.Duration, framework.ShortOrLong(5, 49))
	for i := range took {
		took[i] = x.exportNew(b, fmt.Sprintf("new-%d", i))
	}
	slices.Sort(took)
	framework.Eventually(b, waitTimeout, "the deleted exports are no longer imported", x.importsNoEndpoints)
	reportMetrics(b, map[string]float64{"export-s": took[len(took)/2].Seconds(), "endpoint-s": x.changeOneOfMany(b).Seconds()})
}

func (x *exchange) importsNoEndpoints(ctx context.Context) error {
	list, err := x.clusters[east].Kube.DiscoveryV1().EndpointSlices(x.ns).List(ctx,
		metav1.ListOptions{LabelSelector: mcs.LabelSourceCluster})
	if err == nil && len(list.Items) > 0 {
		err = fmt.Errorf("east imports %d EndpointSlices", len(list.Items))
	}
	return err
}

// BenchmarkFailover measures how long UDP gets no reply, and how long a TCP connection stalls, when the active gateway
// fails.
func BenchmarkFailover(b *testing.B) {
	b.Run("AgentKilled", func(b *testing.B) {
		env := sharedEnv(b)
		home, away := env.connectedPods(b)
		outage, stall := env.killGatewayAgent(b, home, away)
		reportMetrics(b, map[string]float64{"outage-s": outage.Seconds(), "tcp-stall-s": stall.Seconds()})
	})
	b.Run("NodeKilled", func(b *testing.B) {
		outage, stall := sharedEnv(b).killGatewayNode(b)
		reportMetrics(b, map[string]float64{"outage-s": outage.Seconds(), "tcp-stall-s": stall.Seconds()})
	})
}

// BenchmarkPathMTU measures bulk TCP at a path MTU of 1280 relative to one of 1500: the worst ratio over both nodes and
// directions.
func BenchmarkPathMTU(b *testing.B) {
	env := sharedEnv(b)
	home, away := env.limitedPath(b)
	throughput := func(from *caller) (up, down float64) {
		ctx, cancel := context.WithTimeout(b.Context(), waitTimeout)
		defer cancel()
		up, down, err := env.measureThroughput(ctx, from, away, time.Second)
		if err != nil {
			b.Fatal(err)
		}
		return up, down
	}

	baselineUp, baselineDown := throughput(home[0])
	worstRatio := func(icmp bool) float64 {
		env.changePathMTU(b, 9000, icmp, home, away)
		env.changePathMTU(b, 1280, icmp, home, away)
		var ratios []float64
		for _, h := range home {
			up, down := throughput(h)
			ratios = append(ratios, up/baselineUp, down/baselineDown)
		}
		return slices.Min(ratios)
	}
	reportMetrics(b, map[string]float64{"no-icmp-throughput-ratio": worstRatio(false), "icmp-throughput-ratio": worstRatio(true)})
}

// BenchmarkTwoGateways measures the throughput of two active gateways relative to one, each limited to gatewayRate.
func BenchmarkTwoGateways(b *testing.B) {
	const floodDuration = 3 * time.Second
	env := sharedEnv(b)
	home, away := env.limitedGateways(b)
	one := env.floodAll(b, home, away, floodDuration)
	defer env.setGatewaySlots(b, 2)()
	env.awaitBothGateways(b, home, away)
	two := env.floodAll(b, home, away, floodDuration)
	reportMetrics(b, map[string]float64{"out-throughput-ratio": two[0] / one[0], "in-throughput-ratio": two[1] / one[1]})
}
