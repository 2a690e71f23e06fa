package main

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

func TestStatus_WithoutPeerings(t *testing.T) {
	p := newPair(t)
	out := p.mustRun(t, "status")
	for _, want := range []string{"not peered with any other", "spillway peer --context home --remote-context OTHER",
		"No spillwayd controller is running"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}
}

// status warns that /metrics and /report are open until --http-access is set.
func TestStatus_WarnsOfOpenMetrics(t *testing.T) {
	p := newPair(t)
	for flag, want := range map[string]bool{"--http-address=:9641": true, "--http-access=Authorized": false,
		"--http-access=Everybody": false} {
		t.Run(flag, func(t *testing.T) {
			p.Home.Put("/apis/apps/v1/namespaces/spillway-system/deployments/spillway-controller", map[string]any{
				"metadata": map[string]any{"name": "spillway-controller", "namespace": "spillway-system"},
				"spec": map[string]any{"template": map[string]any{"spec": map[string]any{
					"containers": []any{map[string]any{"name": "spillwayd", "args": []any{"controller", flag}}}}}},
			})
			out := p.mustRun(t, "status")
			if warned := strings.Contains(out, "spillway upgrade --context home --set metrics.access=Authorized"); warned != want {
				t.Errorf("with %s: warning printed: %t\n%s", flag, warned, out)
			}
		})
	}
}

// A Peering named like the subcommand can still be shown, and the subcommand prints a hint about it.
func TestStatus_PeeringNamedServices(t *testing.T) {
	p := newPair(t)
	const hint = "spillway status peering/services"
	if out := p.mustRun(t, "status", "services"); strings.Contains(out, hint) {
		t.Errorf("got the hint although the Peering does not exist:\n%s", out)
	}

	p.Home.Put("/apis/spillway.dev/v1alpha1/peerings/services", clustertest.Stored("", "services", nil, map[string]any{
		"spec": map[string]any{"clusterID": "id-cloud", "share": map[string]any{}}}))
	if out := p.mustRun(t, "status", "services"); !strings.Contains(out, "No Service is exported") || !strings.Contains(out, hint) {
		t.Errorf("status services:\n%s", out)
	}

	p.Home.NoMCS = true
	if code, _, errs := p.run(t, "status", "services"); code != exitFailed ||
		!strings.Contains(errs, "services.enabled=true. There is also a Peering") || !strings.Contains(errs, hint) {
		t.Errorf("without the CRDs: exit %d: %s", code, errs)
	}

	for _, name := range []string{"peering/services", "peerings/services"} {
		t.Run(name, func(t *testing.T) {
			if out := p.mustRun(t, "status", name); !strings.Contains(out, "services   share") {
				t.Errorf("status %s:\n%s", name, out)
			}
		})
	}
}
