package main

import (
	"strings"
	"testing"
)

func TestSlips_SuggestNothingWorse(t *testing.T) {
	for line, want := range map[string]string{
		"rollback checkout-to-edge": "spillway migrate rollback NAME",
		"uninstall cloud":           "spillway unpeer --dry-run NAME",
		"upgrade cloud":             "--context",
		"invite home --share-resources cpu=8,mem=8Gi,gpu=1": "nvidia.com/gpu instead of gpu, and memory instead of mem",
	} {
		t.Run(line, func(t *testing.T) {
			code, _, errs := newPair(t).run(t, strings.Fields(line)...)
			if code != exitUsage || !strings.Contains(errs, want) {
				t.Errorf("%s: exit %d, want a usage error with %q:\n%s", line, code, want, errs)
			}
		})
	}
}

func TestInvite_PrintsShareAndProtectsItsManifest(t *testing.T) {
	p := newPair(t)
	p.RunControllersWithInvitations(t)
	code, out, errs := p.run(t, "invite", "home", "--context", "cloud", "--share", "50", "--share-resources", "cpu=8", "--dry-run", "-o", "yaml")
	if code != exitOK {
		t.Fatalf("exit %d: %s", code, errs)
	}
	expectOutput(t, errs, "Shared: 50% of the free capacity of all nodes", "at most cpu=8")
	expectOutput(t, out, "argocd.argoproj.io/sync-options: Prune=false,Delete=false", "kustomize.toolkit.fluxcd.io/prune: disabled")
}
