//go:build linux && privileged

package tunnel

import (
	"net/netip"
	"testing"
)

// TestSuccessorForgetsNothing: connections with peers survive an agent that is replaced, also one of the first version, and the next one does not
// go through them all.
func TestSuccessorForgetsNothing(t *testing.T) {
	t.Parallel()
	for _, successor := range []string{"successor", "successor of the first version"} {
		t.Run(successor, func(t *testing.T) {
			w := newWorld(t, "10.1.0.0/16", "10.1.0.0/16")
			w.join(aliased, 1)
			for j, n := range w.clusters[0].nodes {
				var forgotten []netip.Prefix
				if n.ask(successor, &forgotten); len(forgotten) > 0 {
					t.Errorf("the next agent of node %d would forget the connections with %v", j, forgotten)
				}
			}
		})
	}
}
