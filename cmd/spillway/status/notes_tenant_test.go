package status

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A default kept through an upgrade is reported until the provider's administrator sets the field.
func TestNotes_TenantDefaults(t *testing.T) {
	tokens := v1alpha1.Tenant{TokenRenewal: "Any"}
	endpoints := v1alpha1.Tenant{IngressEndpoints: "Any"}
	for name, row := range map[string]struct {
		share  v1alpha1.Share
		tenant v1alpha1.Tenant
		want   string // substring of the only action; empty means no note
	}{
		"a new tenant": {v1alpha1.Share{IngressClassName: "public"},
			v1alpha1.Tenant{TokenRenewal: "Credential", IngressEndpoints: "Restricted"}, ""},
		"tokens renew themselves": {v1alpha1.Share{}, tokens, `{"share":{"tokenRenewal":"Credential"}}`},
		"the share allows that":   {v1alpha1.Share{TokenRenewal: "Any"}, tokens, ""},
		"any endpoints": {v1alpha1.Share{IngressClassName: "public"}, endpoints,
			`{"share":{"ingressEndpoints":"Restricted"}}`},
		"the share allows any endpoints": {v1alpha1.Share{IngressClassName: "public", IngressEndpoints: "Any"}, endpoints, ""},
		"no Ingress is served":           {v1alpha1.Share{}, endpoints, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := peeringNotes(cluster.KubeconfigRef{},
				&v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Share: &row.share}, Status: v1alpha1.PeeringStatus{Tenant: &row.tenant}})
			if (row.want == "" && len(got) > 0) || (row.want != "" && (len(got) != 1 || !strings.Contains(got[0].Action, row.want))) {
				t.Errorf("%s: %v, want %q", name, got, row.want)
			}
		})
	}
}
