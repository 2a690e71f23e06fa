//go:build linux

package tunnel

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// TestPlan_SkipsConflictingCIDRs checks that no route, WireGuard peer or filter rule covers an address of this
// cluster's nodes or API servers, and that other CIDRs are unaffected.
func TestPlan_SkipsConflictingCIDRs(t *testing.T) {
	for name, row := range map[string]struct{ as, conflict string }{
		"the node subnet":          {"192.0.2.0/24", "192.0.2.1"},
		"one node":                 {"192.0.2.3/32", "192.0.2.3"},
		"an API server's subnet":   {"198.51.100.0/24", "198.51.100.9"},
		"the API server's Service": {"10.96.0.0/12", "10.96.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, self := range []string{"gw-1", "worker"} {
				topo := baseTopology(self)
				topo.API.Endpoints = append(topo.API.Endpoints, netip.MustParseAddrPort("198.51.100.9:6443"))
				want := Plan(topo, 1500).String()
				topo.Peers[0].Remote = append(topo.Peers[0].Remote,
					address.Alias{Range: netip.MustParsePrefix(row.as), As: netip.MustParsePrefix(row.as)})

				got := Plan(topo, 1500)
				if got.String() != want {
					t.Errorf("%s: got plan\n%s\nwant\n%s", self, got, want)
				}

				left := report.ExcludedCIDR{Peer: "east", Range: netip.MustParsePrefix(row.as), Holds: netip.MustParseAddr(row.conflict)}
				if !slices.Equal(got.LeftOut, []report.ExcludedCIDR{left}) {
					t.Errorf("%s: left out %v, want %v", self, got.LeftOut, left)
				}
			}
		})
	}
}
