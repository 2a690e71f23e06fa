//go:build linux

package fidelity

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/validation"
)

// TestCases_AreValid validates the test cases without a cluster.
func TestCases_AreValid(t *testing.T) {
	all := testCases()
	if len(all) < 60 {
		t.Errorf("got %d cases, want at least 60", len(all))
	}

	known := map[string]bool{}
	for _, s := range all {
		if known[s.name] {
			t.Errorf("two cases are named %s", s.name)
		}

		known[s.name] = true
		pod, err := s.pod(atHome, "node")
		if err != nil {
			t.Error(err)
			continue
		}
		if errs := validation.IsDNS1123Label(pod.Name); len(errs) > 0 {
			t.Errorf("case %s: the pod's name is not a host name: %v", s.name, errs)
		}
		if len(pod.Spec.Containers) == 0 {
			t.Errorf("case %s has no containers", s.name)
		}
	}
}

func TestCompareViews(t *testing.T) {
	home := view{"phase": "Running", "app: state": "running", "app sees host": "NAME"}
	for name, row := range map[string]struct {
		peer     view
		expected map[string]difference
		want     string // a substring of the result; empty if the views match
		seen     difference
	}{
		"equal": {peer: view{"phase": "Running", "app: state": "running", "app sees host": "NAME"}},
		"different value": {peer: view{"phase": "Pending", "app: state": "running", "app sees host": "NAME"},
			want: `home "Running"`},
		"missing key": {peer: view{"phase": "Running", "app: state": "running"}, want: `peer "(none)"`},
		"extra key": {peer: view{"phase": "Running", "app: state": "running",
			"app sees host": "NAME", "reason": "Evicted"}, want: `home "(none)"`},
		"intended difference": {peer: view{"phase": "Running", "app: state": "running", "app sees host": "x"},
			expected: map[string]difference{"app sees host": diffHostDomain}, seen: diffHostDomain},
		"intended difference is absent": {peer: view{"phase": "Running", "app: state": "running", "app sees host": "NAME"},
			expected: map[string]difference{"app sees host": diffHostDomain}, want: "does not differ"},
		"zero requests": {peer: view{"phase": "Running", "app: state": "running",
			"app sees host": "NAME", "app: allocated": `{"cpu":"0","memory":"0"}`}, seen: diffZeroRequests},
		"non-zero requests": {peer: view{"phase": "Running", "app: state": "running",
			"app sees host": "NAME", "app: allocated": `{"cpu":"1","memory":"0"}`}, want: "app: allocated"},
		"extra mount": {peer: view{"phase": "Running", "app: state": "running",
			"app sees host": "NAME", "app: mount /etc": ""}, want: "mount /etc"},
	} {
		t.Run(name, func(t *testing.T) {
			seen := map[difference]bool{}
			got := compareViews(home, row.peer, row.expected, seen)
			if (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want it to contain %q", got, row.want)
			}
			if row.seen != "" && !seen[row.seen] {
				t.Errorf("%q was not recorded", row.seen)
			}
		})
	}
}
