//go:build linux

package fidelity

import (
	"slices"
	"testing"
)

// BenchmarkMountedFiles reports the median time for an update of a ConfigMap and a Secret to reach their twins, and the
// files of pods in the peer and at home. The last two are dominated by the kubelet's sync period. Run it with
// -benchtime 1x.
func BenchmarkMountedFiles(b *testing.B) {
	took := measurePropagation(b)
	b.ReportMetric(0, "ns/op")
	for key, unit := range map[string]string{copyAtProvider: "provider-copy-s", inPeer: "peer-file-s", atHome: "home-file-s"} {
		slices.Sort(took[key])
		b.ReportMetric(took[key][len(took[key])/2].Seconds(), unit)
	}
}
