package peering

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestNetworksOpenCondition(t *testing.T) {
	const cidr = "10.0.0.0/8"
	zones := []string{"corp.internal"}
	accepted := []v1alpha1.NetworkAlias{{Range: cidr, As: "241.0.0.0/8"}}
	for name, row := range map[string]struct {
		remote v1alpha1.ClusterNetwork
		want   string
	}{
		"accepted":              {v1alpha1.ClusterNetwork{NetworkAliases: accepted, SeenDNSZones: zones}, v1alpha1.ReasonNetworksOpen},
		"a provider with 0.3.0": {v1alpha1.ClusterNetwork{}, v1alpha1.ReasonNotAccepted},
		"no DNS forwarder":      {v1alpha1.ClusterNetwork{NetworkAliases: accepted}, v1alpha1.ReasonNotAccepted},
		"no alias":              {v1alpha1.ClusterNetwork{NetworkAliases: []v1alpha1.NetworkAlias{{Range: cidr}}, SeenDNSZones: zones}, v1alpha1.ReasonNotAccepted},
		"overlap": {v1alpha1.ClusterNetwork{SeenDNSZones: zones,
			NetworkAliases: []v1alpha1.NetworkAlias{{Range: cidr, As: "241.0.0.0/8", Except: []string{"10.244.0.0/16"}}}}, v1alpha1.ReasonNetworkOverlap},
	} {
		t.Run(name, func(t *testing.T) {
			o := observation{announced: &v1alpha1.ClusterNetwork{Networks: []string{cidr}, DNSZones: zones},
				spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Remote: &row.remote}}}
			if got := networksOpenCondition(o); got.reason != row.want {
				t.Errorf("%s: %+v, want %s", name, got, row.want)
			}
		})
	}

	if got := networksOpenCondition(observation{}); got.reason != v1alpha1.ReasonNoTunnel {
		t.Errorf("without a tunnel: %+v", got)
	}
}
