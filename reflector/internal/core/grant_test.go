package core

import (
	"testing"

	"github.com/spillway-dev/spillway/internal/rules/residency"
)

func TestUnionOfGrants(t *testing.T) {
	open := residency.Grant{Pods: true}
	closed := residency.Grant{}
	allSecrets := map[string]bool{"secret": true}
	noIngresses := map[string]bool{"ingress": true}
	unused := residency.Object{Kind: residency.Secret}
	used := residency.Object{Kind: residency.Secret, Wanted: true}
	ingress := residency.Object{Kind: residency.Ingress}
	for name, row := range map[string]struct {
		a, b   residency.Grant
		object residency.Object
		want   residency.Action
	}{
		"one node is open":              {open, closed, used, residency.Sync},
		"no node is open":               {closed, closed, used, residency.Remove},
		"one node is uncertain":         {residency.Grant{Pods: true, Uncertain: true}, closed, used, residency.Retain},
		"one node gets all Secrets":     {open, residency.Grant{Pods: true, All: allSecrets}, unused, residency.Sync},
		"a closed node adds no Secrets": {open, residency.Grant{All: allSecrets}, unused, residency.Remove},
		"one node gets Ingresses":       {open, residency.Grant{Pods: true, None: noIngresses}, ingress, residency.Sync},
		"only a closed node would":      {closed, residency.Grant{Pods: true, None: noIngresses}, ingress, residency.Remove},
		"an unknown node sends nothing": {closed, residency.Grant{Pods: true, Rule: residency.Rule{Verdict: residency.Invalid}},
			used, residency.Retain},
	} {
		t.Run(name, func(t *testing.T) {
			for _, g := range []residency.Grant{unionOfGrants(row.a, row.b), unionOfGrants(row.b, row.a)} {
				if got := residency.Decide(g, row.object); got != row.want {
					t.Errorf("action %v under %+v, want %v", got, g, row.want)
				}
			}
		})
	}
}
