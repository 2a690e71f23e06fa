//go:build linux

package main

import (
	"slices"
	"testing"
	"time"
)

// scenarioBudget is what the scenarios of .ci/run may take on ciMachine. Its other steps take up to 8 minutes with warm
// caches, and the whole run must stay under 40.
const scenarioBudget = 32 * time.Minute

func ciMachine() requirements { return requirements{cores: 2, memory: 20 << 30} }

func declaredParts(t *testing.T) []testPackage {
	t.Helper()
	packages, err := listPackages(t.Context(), []string{module + "..."})
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

func TestTiers(t *testing.T) {
	packages := declaredParts(t)
	t.Run("presubmit is within its budget", func(t *testing.T) {
		main := replay(plan(packages, tierMain, false), ciMachine())
		presubmit := replay(plan(packages, tierPresubmit, false), ciMachine())
		t.Logf("main takes %s, and presubmit %s", main, presubmit)
		if main+presubmit > scenarioBudget {
			t.Errorf("the scenarios of .ci/run take %s, and may take %s: move some to the extended tier", main+presubmit, scenarioBudget)
		}
	})

	// A renamed test would otherwise leave the presubmit tier unnoticed, and an empty part could never pass.
	t.Run("parts have their tests", func(t *testing.T) {
		for _, p := range packages {
			for _, name := range p.only {
				if !slices.Contains(p.tests, name) {
					t.Errorf("%s lists %s, which does not exist", p.name(), name)
				}
			}
			if tests, _ := p.selectTests(p.tests, ""); len(tests) == 0 {
				t.Errorf("%s has no test: move one to it from another line", p.name())
			}
		}
	})

	t.Run("privileged tests are in presubmit", func(t *testing.T) {
		for _, path := range []string{"internal/network/firewall", "internal/transfer/mover", "tunnel/device"} {
			if !slices.ContainsFunc(plan(packages, tierPresubmit, false), func(p testPackage) bool { return p.path == path }) {
				t.Errorf("%s is not in the tier %s", path, tierPresubmit)
			}
		}
	})
}

func TestReplay(t *testing.T) {
	part := func(cores float64, minutes time.Duration, pair bool) testPackage {
		return testPackage{requirements: requirements{cores: cores, takes: minutes * time.Minute, pair: pair}}
	}
	for name, tc := range map[string]struct {
		parts []testPackage
		want  time.Duration
	}{
		"nothing":                   {nil, 0},
		"side by side":              {[]testPackage{part(1, 5, false), part(1, 3, false), part(1, 2, false)}, 5},
		"one waits for free cores":  {[]testPackage{part(1, 5, false), part(1, 4, false), part(1, 3, false)}, 7},
		"an oversized part is solo": {[]testPackage{part(3, 5, false), part(0.1, 1, false)}, 6},
		"the pair is used in turn":  {[]testPackage{part(0.1, 2, true), part(0.1, 3, true)}, 5},
	} {
		t.Run(name, func(t *testing.T) {
			if got := replay(plan(tc.parts, tierAll, false), ciMachine()); got != tc.want*time.Minute {
				t.Errorf("%s: got %s, want %s", name, got, tc.want*time.Minute)
			}
		})
	}
}
