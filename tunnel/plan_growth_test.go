//go:build linux

package tunnel

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// A node's second block is in a CIDR that was added later, and forms one subnet with its first.
func TestPlan_SubnetSpansTwoCIDRs(t *testing.T) {
	halves := []address.Alias{alias("10.1.3.0/25", "100.70.0.0/25"), alias("10.1.3.128/25", "100.71.0.0/25")}
	plan := func(self string) Config {
		topology := baseTopology(self)
		topology.Pods = []netip.Prefix{halves[0].Range}
		topology.NodeRanges = append(topology.NodeRanges, halves[1].Range)
		topology.Peers[0].Local = halves
		return Plan(topology, 1500)
	}

	worker := plan("worker").Packets
	if got := worker.Peers[0].Translate; !slices.Equal(got, halves) {
		t.Errorf("the node translates %v, want %v", got, halves)
	}
	if len(worker.Nodes) == 0 {
		t.Error("pods in the node CIDR may send to the VXLAN port")
	}

	for _, half := range halves {
		if !slices.ContainsFunc(plan("gw-1").Routes, func(r Route) bool { return r.Table == tableInbound && r.Dst == half.As }) {
			t.Errorf("the gateway has no route to %s", half.As)
		}
	}
}
