//go:build linux

package main

import "testing"

func TestWantsPackages(t *testing.T) {
	for name, row := range map[string]struct {
		user int
		args []string
		want bool
	}{
		"root":                            {0, nil, true},
		"non-root user":                   {1000, nil, false},
		"root with simulated nodes":       {0, []string{"-simulated"}, false},
		"the same with two dashes":        {0, []string{"--simulated=true"}, false},
		"root with explicitly real nodes": {0, []string{"-simulated=false"}, true},
		"root, with some other argument":  {0, []string{"-help"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := needsPackages(row.user, row.args); got != row.want {
				t.Errorf("%s: %t", name, got)
			}
		})
	}
}
