//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"testing"
)

// TestSuccessorKeepsConntrackEntries: the next agent reads from the kernel the same NAT rules that its predecessor wrote.
func TestSuccessorKeepsConntrackEntries(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16", "10.1.0.0/16")
	w.join(aliasAll, 1)
	for j, n := range w.clusters[0].nodes {
		var deleted []netip.Prefix
		n.request("successor", &deleted)
		if len(deleted) > 0 {
			t.Errorf("the next agent of node %d would delete the conntrack entries for %v", j, deleted)
		}
	}
}
