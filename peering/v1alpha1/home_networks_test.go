package v1alpha1

import (
	"strings"
	"testing"
)

func TestPeering_Networks(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	for _, tc := range []struct {
		cidr    string
		endPort int32
		want    string
	}{
		{cidr: "192.168.77.0/24"},
		{cidr: "192.168.77.10/32", endPort: 80},
		{cidr: "FD00:0::/64"},
		{cidr: "192.168.77.10/24", want: "without host bits"},
		{cidr: "fd00::1/64", want: "without host bits"},
		{cidr: "192.168.77.10", want: "must be a CIDR"},
		{cidr: "192.168.77.0/24", endPort: 79, want: "endPort must not be less than port"},
	} {
		t.Run(tc.cidr, func(t *testing.T) {
			p := validPeering()
			p.Spec.Borrow.Networks = []HomeNetwork{{CIDR: tc.cidr, Ports: []NetworkPort{{Port: 80, EndPort: tc.endPort}}}}
			got := strings.Join(schema.validate(t, schema.defaulted(t, p), nil), "; ")
			if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
				t.Errorf("%s up to port %d: the errors are %q, want %q", tc.cidr, tc.endPort, got, tc.want)
			}
		})
	}
}
