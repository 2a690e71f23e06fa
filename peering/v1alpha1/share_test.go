package v1alpha1

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestShare_Terms has one case per validation rule of a provider's terms.
func TestShare_Terms(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	second := int64(1)
	none := int64(0)
	const taints = "spec.share.tolerableTaints: tolerableTaints must have the form KEY or KEY=VALUE, without an effect, for example dedicated=tenants"
	for name, row := range map[string]struct {
		edit func(*Share)
		want []string
	}{
		"a priority class is accepted": {edit: func(s *Share) { s.PriorityClassName = "guests.low" }},
		"an invalid priority class is rejected": {
			edit: func(s *Share) { s.PriorityClassName = "Guests" },
			want: []string{"spec.share.priorityClassName: priorityClassName must be a valid PriorityClass name: a-z, 0-9, - and ., starting and ending with a letter or digit"},
		},
		"a priority class of 64 characters is rejected": {
			edit: func(s *Share) { s.PriorityClassName = strings.Repeat("a", 64) },
			want: []string{"spec.share.priorityClassName: may not be more than 63 bytes"},
		},
		"a grace period of 1 is accepted": {edit: func(s *Share) { s.MaxGracePeriodSeconds = &second }},
		"a grace period of 0 is rejected": {
			edit: func(s *Share) { s.MaxGracePeriodSeconds = &none },
			want: []string{"spec.share.maxGracePeriodSeconds: should be greater than or equal to 1"},
		},
		"taints with and without value are accepted": {
			edit: func(s *Share) {
				s.TolerableTaints = []string{"guests", "dedicated=tenants", "nvidia.com/gpu", "example.com/a.b_c=", "a=B.1"}
			},
		},
		"CIDRs of both families are accepted": {edit: func(s *Share) { s.EndpointCIDRs = []string{"10.101.0.0/16", "fd42::/48"} }},
		"an address without a prefix length is rejected": {
			edit: func(s *Share) { s.EndpointCIDRs = []string{"10.101.0.1"} },
			want: []string{"spec.share.endpointCIDRs: endpointCIDRs must be CIDRs such as 10.101.0.0/16"},
		},
		"a taint with an effect is rejected":   {edit: func(s *Share) { s.TolerableTaints = []string{"dedicated=tenants:NoSchedule"} }, want: []string{taints}},
		"an empty taint is rejected":           {edit: func(s *Share) { s.TolerableTaints = []string{""} }, want: []string{taints}},
		"two taints in one entry are rejected": {edit: func(s *Share) { s.TolerableTaints = []string{"a,b"} }, want: []string{taints}},
	} {
		t.Run(name, func(t *testing.T) {
			p := validPeering()
			row.edit(p.Spec.Share)
			if diff := cmp.Diff(row.want, schema.validate(t, schema.defaulted(t, p), nil)); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
		})
	}
}
