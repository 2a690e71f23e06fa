//go:build linux

package burst

import "testing"

// BenchmarkBurst reports how long 13 pods that do not fit at home take from being unschedulable to being Ready in the peer, on real nodes and with
// the tunnel. The time for which the policy makes them wait, burst.after, is subtracted. Run it with -benchtime 1x.
func BenchmarkBurst(b *testing.B) {
	took := begin(b).overflow()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric((took - after).Seconds(), "burst-ready-s")
}
