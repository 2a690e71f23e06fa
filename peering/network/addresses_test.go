package network

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPeerAddressTable(t *testing.T) {
	for name, row := range map[string]struct {
		edit func(*v1alpha1.Tunnel)
		pod  string // the alias of 10.244.1.2; empty if it has none
		api  string
	}{
		"by alias":              {func(*v1alpha1.Tunnel) {}, "100.70.1.2", "100.71.0.1:443"},
		"off":                   {func(tu *v1alpha1.Tunnel) { tu.Mode = v1alpha1.TunnelModeOff }, "", ""},
		"external":              {func(tu *v1alpha1.Tunnel) { tu.Mode = v1alpha1.TunnelModeExternal }, "10.244.1.2", ""},
		"no alias yet":          {func(tu *v1alpha1.Tunnel) { tu.Aliases = nil }, "", ""},
		"no remote network yet": {func(tu *v1alpha1.Tunnel) { tu.Remote = nil }, "", ""},
		"the CIDR was removed":  {func(tu *v1alpha1.Tunnel) { tu.Remote.Ranges = tu.Remote.Ranges[1:] }, "", "100.71.0.1:443"},
	} {
		t.Run(name, func(t *testing.T) {
			p := peeringtest.PeeringWith([]v1alpha1.Alias{{Range: "10.244.0.0/16", As: "100.70.0.0/16"},
				{Range: "10.96.0.1/32", As: "100.71.0.1/32"}}, nil, nil)
			row.edit(p.Spec.Tunnel)
			got := "10.244.1.2"
			if table := PeerAddressTable(&p.Spec); table != nil {
				got = ""
				if alias, ok := table.Map(netip.MustParseAddr("10.244.1.2")); ok {
					got = alias.String()
				}
			}

			if diff := cmp.Diff([]string{row.pod, row.api}, []string{got, APIAddress(&p.Spec)}); diff != "" {
				t.Errorf("pod and API server (-want +got):\n%s", diff)
			}
		})
	}

	none := v1alpha1.PeeringSpec{}
	if !PeerAddressTable(&none).Equal(&address.Table{}) || APIAddress(&none) != "" {
		t.Error("a Peering without a tunnel maps addresses")
	}
}

// With mode External, local addresses are not mapped.
func TestPeerAddressTable_External(t *testing.T) {
	spec := v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeExternal}}
	table := PeerAddressTable(&spec, peeringtest.Ranges("10.244.0.0/16", "10.96.0.0/12")...)
	for text, want := range map[string]bool{"10.244.1.2": false, "10.97.0.1": false, "10.245.1.2": true} {
		t.Run(text, func(t *testing.T) {
			if _, ok := table.Map(netip.MustParseAddr(text)); ok != want {
				t.Errorf("%s is mapped: %t, want %t", text, ok, want)
			}
		})
	}
}

func TestOwnPods(t *testing.T) {
	p := &v1alpha1.Peering{}
	if got := OwnPods(p); got != nil {
		t.Errorf("without a network: %v", got)
	}

	p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{
		{CIDR: "10.245.0.0/16", Kind: v1alpha1.RangePods}, {CIDR: "192.168.1.0/24", Kind: v1alpha1.RangeNodes},
		{CIDR: "10.96.0.1/32", Kind: v1alpha1.RangeAPI}, {CIDR: "10.244.0.0/16", Kind: v1alpha1.RangePods},
	}}}
	if diff := cmp.Diff("[10.244.0.0/16 10.245.0.0/16]", fmt.Sprint(OwnPods(p))); diff != "" {
		t.Errorf("CIDRs (-want +got):\n%s", diff)
	}
}
