package peer

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestTerms(t *testing.T) {
	growing := v1alpha1.Share{Pools: []v1alpha1.SharedPool{{Name: "fixed"}, {Name: "spot", Grows: &v1alpha1.PoolGrowth{}}}}
	trusted := v1alpha1.Share{PriorityClassName: v1alpha1.TrustedPriorityClass, DisruptionProtection: v1alpha1.DisruptionProtectionAll}
	older := &v1alpha1.Peering{Status: v1alpha1.PeeringStatus{Tenant: &v1alpha1.Tenant{}}}
	for name, row := range map[string]struct {
		share    v1alpha1.Share
		existing *v1alpha1.Peering
		options  termOptions
		want     []string // empty if nothing is printed
	}{
		"no pool grows":      {},
		"a pool grows":       {share: growing, want: []string{"In the pools that grow (spot)", "by 1h0m0s", "--disruption-protection None"}},
		"another limit":      {share: growing, options: termOptions{holdSeconds: 90}, want: []string{"by 1m30s"}},
		"refused":            {share: growing, options: termOptions{protection: v1alpha1.DisruptionProtectionNone}},
		"an existing tenant": {share: growing, existing: older},
		"trusted":            {existing: older, options: termOptions{trusted: new(true)}, want: []string{"priority 0", "On all shared nodes"}},
		"no longer trusted":  {share: trusted, options: termOptions{trusted: new(false)}},
	} {
		t.Run(name, func(t *testing.T) {
			row.options.apply(&row.share)
			got := strings.Join(describeTerms(&row.share, row.existing, "cloud"), " ")
			if len(row.want) == 0 && got != "" {
				t.Errorf("%s: %s", name, got)
			}

			for _, part := range row.want {
				if !strings.Contains(got, part) {
					t.Errorf("%s: %q lacks %q", name, got, part)
				}
			}
		})
	}
}
