package network

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// peeringWithAliases returns a Peering whose peer has the given aliases for this cluster's two pod CIDRs and its API
// server.
func peeringWithAliases(name string, created int64, as [3]string) *v1alpha1.Peering {
	local := &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{
		{CIDR: "10.1.0.0/16", Kind: v1alpha1.RangePods}, {CIDR: "10.2.0.0/16", Kind: v1alpha1.RangePods},
		{CIDR: "10.96.0.1/32", Kind: v1alpha1.RangeAPI},
	}}
	remote := &v1alpha1.ClusterNetwork{}
	for i, r := range local.Ranges {
		remote.SeenRanges = append(remote.SeenRanges, r.CIDR)
		remote.Aliases = append(remote.Aliases, v1alpha1.Alias{Range: r.CIDR, As: as[i]})
	}

	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.Unix(created, 0)}}
	p.Spec.Tunnel = &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: remote}
	p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: local}
	return p
}

// If two peers use one alias for different CIDRs, the newer peer is asked to move only that alias, and gateways do not
// route it meanwhile.
func TestConflicts(t *testing.T) {
	const api = "100.100.0.1/32"
	older := peeringWithAliases("west", 1, [3]string{"100.64.0.0/16", "100.65.0.0/16", api})
	for name, row := range map[string]struct {
		as   [3]string
		want string // the aliases in conflict
	}{
		"the same aliases":                  {[3]string{"100.64.0.0/16", "100.65.0.0/16", api}, "[]"},
		"other aliases":                     {[3]string{"100.70.0.0/16", "100.71.0.0/16", api}, "[]"},
		"no aliases":                        {[3]string{"10.1.0.0/16", "10.2.0.0/16", api}, "[]"},
		"the API server inside an alias":    {[3]string{"100.70.0.0/16", "100.71.0.0/16", "100.64.0.1/32"}, "[]"},
		"the older peer's for another CIDR": {[3]string{"100.65.0.0/16", "100.71.0.0/16", api}, "[100.65.0.0/16]"},
		"both swapped":                      {[3]string{"100.65.0.0/16", "100.64.0.0/16", api}, "[100.65.0.0/16 100.64.0.0/16]"},
		"another CIDR of this cluster":      {[3]string{"10.2.0.0/16", "100.65.0.0/16", api}, "[10.2.0.0/16]"},
	} {
		t.Run(name, func(t *testing.T) {
			newer := peeringWithAliases("east", 2, row.as)
			all := []*v1alpha1.Peering{newer, older}
			if got := Conflicts(older, all); len(got.Aliases)+len(got.Taken) > 0 || len(RoutableAliases(older, all)) != 3 {
				t.Errorf("the older peer has to move: %v", got)
			}

			o := Occupied{SeenAs: OwnAliases(newer), Conflict: Conflicts(newer, all)}
			var unrouted, moved []netip.Prefix
			for _, a := range LocalAliases(&newer.Spec) {
				if !slices.Contains(RoutableAliases(newer, all), a) {
					unrouted = append(unrouted, a.As)
				}
				if slices.ContainsFunc(Prefixes(o.TakenCIDRs()), a.As.Overlaps) {
					moved = append(moved, a.As)
				}
			}

			if fmt.Sprint(unrouted) != row.want || fmt.Sprint(moved) != row.want || (o.Clash() != nil) != (row.want != "[]") {
				t.Errorf("not routed %v, asked to move %v, error %v; want %s", unrouted, moved, o.Clash(), row.want)
			}
		})
	}
}

// The conflicting CIDR is listed even if the list is truncated.
func TestOccupied_TakenCIDRs_Truncated(t *testing.T) {
	last := netip.MustParsePrefix("240.0.0.0/16")
	o := Occupied{SeenAs: []netip.Prefix{last}, Used: []netip.Prefix{last}}
	for i := range address.MaxCIDRs {
		o.Used = append(o.Used, netip.MustParsePrefix(fmt.Sprintf("100.64.%d.0/24", i)))
	}
	if got := o.TakenCIDRs(); len(got) != address.MaxCIDRs || !slices.Contains(got, last.String()) {
		t.Errorf("taken CIDRs: %v", got)
	}
}
