package network

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestHomeNetworks_IgnoresOnlyWrongEntries(t *testing.T) {
	var declared []v1alpha1.HomeNetwork
	for _, cidr := range []string{"10.7.0.0/16", "10.0.0.0/8", "172.20.1.0/24", "0.0.0.0/0", "169.254.0.0/24", "192.168.77.10/32"} {
		declared = append(declared, v1alpha1.HomeNetwork{CIDR: cidr})
	}

	cidrs, problems := HomeNetworks(declared, Prefixes([]string{"172.20.0.0/16"}))
	if fmt.Sprint(cidrs) != "[10.0.0.0/8 192.168.77.10/32]" || len(problems) != 3 {
		t.Errorf("got %v, and the problems %q", cidrs, problems)
	}

	zones, problems := HomeZones([]string{"corp.internal", "svc.cluster.local", "Corp", "local"}, "cluster.local")
	if fmt.Sprint(zones) != "[corp.internal local]" || len(problems) != 2 {
		t.Errorf("got %v, and the problems %q", zones, problems)
	}
}

func TestNetworkAliases(t *testing.T) {
	p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{ClusterID: "a", Share: &v1alpha1.Share{}, Tunnel: &v1alpha1.Tunnel{Remote: &v1alpha1.ClusterNetwork{
		Networks: []string{"10.0.0.0/8", "10.1.0.0/16", "0.0.0.0/0", "11.0.0.0/8", "12.0.0.0/8", "fd00:1::/64"},
	}}}}
	own := Prefixes([]string{"10.244.0.0/16"})

	first := NetworkAliases(p, own, nil, nil)
	for i, accepted := range []bool{true, false, false, true, false, true} {
		if (first[i].As != "") != accepted {
			t.Errorf("%+v: want accepted %v", first[i], accepted)
		}
	}

	as := netip.MustParsePrefix(first[0].As)
	if !netip.MustParsePrefix("240.0.0.0/4").Overlaps(as) || fmt.Sprint(first[0].Except) != "[10.244.0.0/16]" {
		t.Errorf("got %+v", first[0])
	}

	if other := NetworkAliases(p, own, []netip.Prefix{as}, nil); other[0].As == "" || other[0].As == first[0].As {
		t.Errorf("beside another tenant's alias %s: %+v", as, other[0])
	} else {
		p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: &v1alpha1.ClusterNetwork{NetworkAliases: other}}
		if again := NetworkAliases(p, own, nil, nil); again[0].As != other[0].As {
			t.Errorf("the alias moves from %s to %s", other[0].As, again[0].As)
		}
	}
}
