//go:build linux

package burst

import "testing"

// BenchmarkBurst reports the time from 13 pods being unschedulable at home to their being Ready in the peer, on real
// nodes and with the tunnel. It subtracts the policy's burst.after. Run it with -benchtime 1x.
func BenchmarkBurst(b *testing.B) {
	took := newScenario(b).overflow()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric((took - burstAfter).Seconds(), "burst-ready-s")
}
