package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPeer_GatewayGroup(t *testing.T) {
	const upTo = "--up-to cpu=32"
	for name, row := range map[string]struct {
		runs          []string
		shared, warns bool
	}{
		"only a limit":                    {runs: []string{upTo}},
		"repeated":                        {runs: []string{upTo, upTo}},
		"added as advised":                {runs: []string{upTo, upTo + " --pool system", upTo}, shared: true, warns: true},
		"offered before there were pools": {runs: []string{"", upTo}, shared: true, warns: true},
		"a trusted tenant":                {runs: []string{"--trusted --pool system"}, shared: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newKarpenterPair(t)
			putMachine(t, p.Cloud, "warm", "kubernetes.io/arch: amd64, eks.amazonaws.com/nodegroup: system, "+v1alpha1.LabelGateway+": 'true'", "", "")

			var out string
			for _, flags := range row.runs {
				out = p.mustRun(t, peerArgs(flags)...)
			}

			pools, _ := p.poolNames(t)
			if slices.Contains(pools, "system") != row.shared {
				t.Errorf("pools %v, want system: %t", pools, row.shared)
			}
			if strings.Contains(out, "shares its gateways") != row.warns || strings.Contains(out, "system is not shared") == row.shared {
				t.Errorf("output:\n%s", out)
			}
		})
	}
}
