//go:build linux

package bystanders

import "testing"

// BenchmarkPreemption reports how long the provider's own pods take to become Ready when they must preempt a tenant's,
// on simulated nodes. That includes the provider's maximum grace period, which the tenant's pods use in full. Run it
// with -benchtime 1x.
func BenchmarkPreemption(b *testing.B) {
	_, took := preempt(b)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took.Seconds(), "owner-ready-s")
	b.ReportMetric(maxGrace.Seconds(), "grace-s")
}
