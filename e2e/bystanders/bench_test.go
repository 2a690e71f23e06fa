//go:build linux

package bystanders

import "testing"

// BenchmarkPreemption reports how long the provider's own pods take to become Ready when they have to preempt a tenant's, on simulated nodes. The
// time includes the grace period that the provider grants, which the tenant's pods use up. Run it with -benchtime 1x.
func BenchmarkPreemption(b *testing.B) {
	_, took := preempt(b)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took.Seconds(), "owner-ready-s")
	b.ReportMetric(granted.Seconds(), "grace-s")
}
