package translate

import (
	"net/netip"
	"slices"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
)

func TestIPBlock_NeighborsOfAClusterStayAllowed(t *testing.T) {
	cidr := netip.MustParsePrefix
	views := []View{
		{Home: cidr("10.1.0.0/16"), Peer: cidr("100.70.0.0/16")},
		{Home: cidr("10.2.9.0/24"), Peer: cidr("100.71.0.0/24")},
		{Home: cidr("100.80.0.0/16"), Peer: cidr("10.2.0.0/16")},
		{Home: cidr("100.81.0.0/16"), Peer: cidr("10.3.0.0/16")},
	}
	env := Env{Networks: []View{{Home: cidr("10.1.50.0/24"), Peer: cidr("240.0.0.0/24")}}}
	env.HasNeighbors = func(p netip.Prefix) bool { return p == cidr("10.2.0.0/16") }

	for name, row := range map[string]struct {
		block        string
		egress, kept bool
	}{
		"a database in the peer's VPC":     {"10.2.50.0/24", true, true},
		"a declared network in home's VPC": {"10.1.50.7/32", true, true},
		"ingress":                          {"10.2.50.0/24", false, false},
		"the peer's whole VPC":             {"10.2.0.0/16", true, false},
		"the peer's pods":                  {"10.3.50.0/24", true, false},
		"home's nodes":                     {"10.2.9.0/24", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			translator := policyTranslator{Env: env, views: views, egress: row.egress}
			peers := translator.ipBlockPeers(&networkingv1.IPBlock{CIDR: row.block})
			kept := slices.ContainsFunc(peers, func(p networkingv1.NetworkPolicyPeer) bool { return p.IPBlock.CIDR == row.block })
			if kept != row.kept {
				t.Errorf("%s became %v", row.block, peers)
			}
		})
	}
}
