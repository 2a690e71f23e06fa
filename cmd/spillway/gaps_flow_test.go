package main

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func withCalicoPolicy(t *testing.T, mode v1alpha1.UnenforcedPolicies) *pair {
	p := withShop(t)
	p.putProvider(t, "cloud", v1alpha1.PeeringStatus{UnenforcedPolicies: mode})
	for path, text := range map[string]string{
		"/apis":                          `{metadata: {}, groups: [{name: crd.projectcalico.org, versions: [{version: v1}]}]}`,
		"/apis/crd.projectcalico.org/v1": `{metadata: {}, resources: [{name: globalnetworkpolicies}]}`,
		"/apis/crd.projectcalico.org/v1/globalnetworkpolicies/no-egress": `{metadata: {name: no-egress}, spec: {selector: app == 'web'}}`,
		"/api/v1/namespaces/shop":            `metadata: {name: shop, labels: {spillway.dev/offload: enabled}}`,
		"/api/v1/namespaces/shop/pods/web-0": `metadata: {namespace: shop, name: web-0, labels: {app: web}}`,
	} {
		p.Home.PutYAML(t, path, text)
	}
	return p
}

func TestCommandsNameUnenforcedPolicies(t *testing.T) {
	const kind = "globalnetworkpolicies.crd.projectcalico.org"
	for name, row := range map[string]struct {
		mode                        v1alpha1.UnenforcedPolicies
		denied, want                string
		stopsMigrate, stopsHandover bool
	}{
		"a new Peering":       {v1alpha1.UnenforcedKeepAtHome, "", kind + "/no-egress", true, true},
		"an existing Peering": {"", "", kind + "/no-egress", false, false},
		"no permission":       {v1alpha1.UnenforcedKeepAtHome, "get globalnetworkpolicies", kind + " (not checked", false, true},
	} {
		t.Run(name, func(t *testing.T) {
			p := withCalicoPolicy(t, row.mode)
			p.Home.Deny(row.denied)

			for _, c := range []struct {
				args, refusal string
				refuses       bool
			}{
				{"migrate deployment/web -n shop --to cloud --dry-run", "acceptUnenforcedPolicies", row.stopsMigrate},
				{"migrate plan -n shop --to cloud", "Stops migrate: network policy", row.stopsMigrate},
				{"migrate plan -n shop --to cloud", "Stops handover: NetworkPolicy", row.stopsHandover},
				{"offload shop --dry-run", "deployment/web: ", row.stopsMigrate},
				{"explain pod/web-0 -n shop", "acceptUnenforcedPolicies", row.stopsMigrate},
			} {
				_, out, stderr := p.run(t, strings.Fields(c.args)...)
				if !strings.Contains(out, row.want) || strings.Contains(out, c.refusal) != c.refuses {
					t.Errorf("%s: want %q, and %q to be there: %t\n%s%s", c.args, row.want, c.refusal, c.refuses, out, stderr)
				}
			}
		})
	}
}
