//go:build linux

package fidelity

import (
	"slices"
	"testing"
)

// BenchmarkMountedFiles reports the median time from a change of a ConfigMap and a Secret until the provider has its copies, and until the files of
// pods in the peer and at home have it. The last two are mostly the kubelet's sync period. Run it with -benchtime 1x.
func BenchmarkMountedFiles(b *testing.B) {
	took := propagate(b)
	b.ReportMetric(0, "ns/op")
	for key, unit := range map[string]string{copyAtProvider: "provider-copy-s", inPeer: "peer-file-s", atHome: "home-file-s"} {
		slices.Sort(took[key])
		b.ReportMetric(took[key][len(took[key])/2].Seconds(), unit)
	}
}
