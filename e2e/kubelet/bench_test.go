//go:build linux

package kubelet

import (
	"slices"
	"testing"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// BenchmarkStreams measures streams to offloaded pods on real nodes. Run it with -benchtime 1x.
func BenchmarkStreams(b *testing.B) {
	framework.SkipUnlessRealNodes(b)
	f := newFixture(b)

	// The median time from a container writing a line to `logs -f` receiving it, through home and directly from the
	// provider.
	b.Run("FollowLogs", func(b *testing.B) {
		b.ReportMetric(0, "ns/op")
		for _, e := range f.endpoints() {
			latencies := e.followLatencies(b, 100)
			slices.Sort(latencies)
			b.ReportMetric(latencies[len(latencies)/2].Seconds()*1000, e.name+"-median-ms")
		}
	})

	// The anonymous memory of home's spillwayd without streams, and with 200 `logs -f` and 50 execs open.
	b.Run("ManyStreams", func(b *testing.B) {
		idle, busy := f.manyStreams(b, numFollows, numExecs)
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(float64(idle)/(1<<20), "idle-anon-MiB")
		b.ReportMetric(float64(busy)/(1<<20), "streaming-anon-MiB")
	})
}
