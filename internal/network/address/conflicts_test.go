package address

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestAllocate_AvoidsOtherSoftware(t *testing.T) {
	ovn := prefixes("100.64.0.0/16", "100.65.0.0/16", "100.88.0.0/16")
	for name, row := range map[string]struct {
		routes []netip.Prefix
		pool   string
	}{
		"no routes":                   {nil, "100.64.0.0/10"},
		"another route into the pool": {prefixes("100.70.1.0/24"), "100.64.0.0/10"},
		"Tailscale":                   {prefixes("100.70.1.0/24", "100.100.100.0/24"), "240.0.0.0/4"},
		"Tailscale, routes condensed": {prefixes("100.100.0.0/15"), "240.0.0.0/4"},
	} {
		t.Run(name, func(t *testing.T) {
			for id := range 500 {
				got, err := Allocate(Request{Peer: fmt.Sprint(id),
					Ranges: peerCIDRs("?10.128.0.0/14", "?10.1.0.0/16", "!192.168.1.0/24"), Routed: row.routes})
				if err != nil || len(got) != 3 {
					t.Fatalf("peer %d: got %v, %v", id, got, err)
				}

				for _, a := range got {
					if !prefix(row.pool).Overlaps(a.As) || firstOverlap(ovn, a.As) != nil {
						t.Fatalf("peer %d: got %s, want an alias in %s outside %v", id, a.As, row.pool, ovn)
					}
				}
			}
		})
	}
}

func TestAllocate_ExplicitChoicesOverrideOtherSoftware(t *testing.T) {
	want := Alias{prefix("10.1.0.0/16"), prefix("100.64.0.0/16")}
	for name, request := range map[string]Request{
		"a stored alias":    {Previous: []Alias{want}},
		"a fixed alias":     {Fixed: []Alias{want}},
		"a configured pool": {Pools: []netip.Prefix{want.As}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, routes := range [][]netip.Prefix{nil, prefixes("100.100.100.0/24")} {
				request.Ranges = peerCIDRs("?10.1.0.0/16")
				request.Routed = routes
				if got, err := Allocate(request); err != nil || len(got) != 1 || got[0] != want {
					t.Errorf("%s with routes %v: got %v, %v; want %v", name, routes, got, err, want)
				}
			}
		})
	}
}
