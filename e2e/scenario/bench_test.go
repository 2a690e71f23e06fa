//go:build linux

package scenario

import "testing"

// BenchmarkPeering reports how long `spillway peer` takes until the virtual node is Ready, and `spillway unpeer` until
// both clusters are clean. Nodes are simulated and there is no tunnel. Run it with -benchtime 1x.
func BenchmarkPeering(b *testing.B) {
	peer, unpeer := peerAndUnpeer(b)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(peer.Seconds(), "peer-s")
	b.ReportMetric(unpeer.Seconds(), "unpeer-s")
}
