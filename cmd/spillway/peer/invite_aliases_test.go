package peer

import (
	"slices"
	"testing"

	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestAliasesInUse(t *testing.T) {
	with := func(aliases ...v1alpha1.Alias) v1alpha1.Peering {
		return v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Aliases: aliases}}}
	}
	got := aliasesInUse([]v1alpha1.Peering{
		{},
		with(v1alpha1.Alias{Range: "192.168.1.0/24", As: "100.64.7.0/24"}, v1alpha1.Alias{Range: "10.1.0.0/16", As: "10.1.0.0/16"}),
		with(v1alpha1.Alias{Range: "10.1.0.0/16", As: "100.70.0.0/16"}),
	})

	if want := []string{"100.70.0.0/16", "100.64.7.0/24"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestUnexpectedAlias(t *testing.T) {
	const (
		pods    = "10.1.0.0/16"
		api     = "10.96.0.1/32"
		transit = "100.80.0.0/16"
	)

	answer := &invitation.Answer{
		Aliases: []v1alpha1.Alias{{Range: pods, As: "100.70.0.0/16"}},
		Network: &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{
			{CIDR: pods, Kind: v1alpha1.RangePods}, {CIDR: api, Kind: v1alpha1.RangeAPI},
			{CIDR: transit, Kind: v1alpha1.RangeNodes, StandsFor: "digest"},
		}},
	}

	for name, row := range map[string]struct {
		allocated v1alpha1.Alias
		want      bool
	}{
		"the expected alias":             {v1alpha1.Alias{Range: pods, As: "100.70.0.0/16"}, false},
		"another alias for the pods":     {v1alpha1.Alias{Range: pods, As: "100.71.0.0/16"}, true},
		"an accepted pod CIDR":           {v1alpha1.Alias{Range: pods, As: pods}, true},
		"the API server is not a source": {v1alpha1.Alias{Range: api, As: "100.120.0.1/32"}, false},
		"a transit CIDR is not a source": {v1alpha1.Alias{Range: transit, As: "100.72.0.0/16"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if _, got := unexpectedAlias([]v1alpha1.Alias{row.allocated}, answer); got != row.want {
				t.Errorf("got %t, want %t", got, row.want)
			}
		})
	}
}
