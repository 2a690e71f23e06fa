package netcontroller

import (
	"net/netip"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Transit CIDRs are announced once offloaded pods run in both peers or Services are exported, and are never withdrawn.
func TestTransitCIDRs(t *testing.T) {
	peering := func(name, pods string, edit func(*v1alpha1.Peering)) *v1alpha1.Peering {
		p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.PeeringSpec{
			Borrow: &v1alpha1.Borrow{}, Tunnel: &v1alpha1.Tunnel{
				Mode:    v1alpha1.TunnelModeTunnel,
				Aliases: []v1alpha1.Alias{{Range: "10.1.0.0/16", As: pods}, {Range: "192.168.1.0/24", As: "100.127.1.0/24"}},
				Remote: &v1alpha1.ClusterNetwork{TakesOthers: true, Ranges: []v1alpha1.NetworkRange{
					{CIDR: "10.1.0.0/16", Kind: v1alpha1.RangePods}, {CIDR: "192.168.1.0/24", Kind: v1alpha1.RangeNodes},
				}},
			},
		}}

		p.Status.Tunnel = &v1alpha1.TunnelStatus{Paths: []v1alpha1.TunnelPath{{LeadsOn: true}, {Slot: 1, LeadsOn: true}}}
		if edit != nil {
			edit(p)
		}
		return p
	}

	noTransit := func(p *v1alpha1.Peering) { p.Status.Tunnel.Paths[1].LeadsOn = false }
	exports := func(p *v1alpha1.Peering) { p.Spec.Services = &v1alpha1.ServiceExchange{} }
	lends := func(p *v1alpha1.Peering) { p.Spec.Borrow = nil }
	announced := func(p *v1alpha1.Peering) {
		p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{{CIDR: "100.65.0.0/16",
			Kind: v1alpha1.RangeNodes}}}}
	}
	endpoints := map[string][]netip.Addr{ // of Services without a selector, by row
		"a custom endpoint runs there":     {netip.MustParseAddr("100.64.1.5")},
		"a custom endpoint runs elsewhere": {netip.MustParseAddr("100.65.1.5")},
	}
	for name, row := range map[string]struct {
		west, far *v1alpha1.Peering
		busy      []string
		want      []string
	}{
		"no offloaded pods": {peering("west", "100.64.0.0/16", nil),
			peering("far", "100.65.0.0/16", nil), nil, nil},
		"pods run in one": {peering("west", "100.64.0.0/16", nil),
			peering("far", "100.65.0.0/16", nil), []string{"west"}, nil},
		"pods run in both": {peering("west", "100.64.0.0/16", nil),
			peering("far", "100.65.0.0/16", nil), []string{"west", "far"}, []string{"100.65.0.0/16"}},
		"a gateway does not forward transit traffic": {peering("west", "100.64.0.0/16", noTransit),
			peering("far", "100.65.0.0/16", nil), []string{"west", "far"}, nil},
		"the peer has no alias capacity": {
			peering("west", "100.64.0.0/16", func(p *v1alpha1.Peering) { p.Spec.Tunnel.Remote.TakesOthers = false }),
			peering("far", "100.65.0.0/16", nil), []string{"west", "far"}, nil,
		},
		"a custom endpoint runs there": {peering("west", "100.64.0.0/16", nil), peering("far", "100.65.0.0/16", nil),
			[]string{"west"}, []string{"100.64.0.0/16"}},
		"a custom endpoint runs elsewhere": {peering("west", "100.64.0.0/16", nil), peering("far", "100.65.0.0/16", nil),
			[]string{"west"}, nil},
		"announced CIDRs outlive the pods": {peering("west", "100.64.0.0/16", announced),
			peering("far", "100.65.0.0/16", nil), nil, []string{"100.65.0.0/16"}},
		"the other peer exports Services": {peering("west", "100.64.0.0/16", nil),
			peering("far", "100.65.0.0/16", exports), []string{"west"}, []string{"100.65.0.0/16"}},
		"the target exports Services": {peering("west", "100.64.0.0/16", exports),
			peering("far", "100.65.0.0/16", nil), []string{"west"}, []string{"100.64.0.0/16"}},
		"the target is only a consumer": {peering("west", "100.64.0.0/16", lends),
			peering("far", "100.65.0.0/16", exports), []string{"far"}, nil},
		"the target imports Services with offloaded pods": {
			peering("west", "100.64.0.0/16", func(p *v1alpha1.Peering) {
				lends(p)
				exports(p)
			}),
			peering("far", "100.65.0.0/16", nil), []string{"far"}, []string{"100.65.0.0/16"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var want []netip.Prefix
			for _, text := range row.want {
				want = append(want, netip.MustParsePrefix(text))
			}

			var got []netip.Prefix
			hairpin := hostsEndpoints(row.west, endpoints[name])
			for _, r := range transitCIDRs(row.west, []*v1alpha1.Peering{row.west, row.far},
				func(name string) bool { return slices.Contains(row.busy, name) }, hairpin) {
				got = append(got, r.Prefix)
				if r.StandsFor == "" {
					t.Errorf("%s has no StandsFor", r)
				}
			}

			if !slices.Equal(got, want) {
				t.Errorf("%v, want %v", got, want)
			}
		})
	}
}

func TestPoolHasCapacity(t *testing.T) {
	for pool, want := range map[string]bool{"": true, "100.64.0.0/10": true, "100.64.0.0/16": false, "fd00::/8": false} {
		t.Run(pool, func(t *testing.T) {
			var pools []netip.Prefix
			if pool != "" {
				pools = []netip.Prefix{netip.MustParsePrefix(pool)}
			}
			if got := poolHasCapacity(pools); got != want {
				t.Errorf("%q: %t, want %t", pool, got, want)
			}
		})
	}
}
