package archtest

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// TestScenarios_SayWhatTheyNeed: without that they would run among the unit tests, which must need no cluster.
func TestScenarios_SayWhatTheyNeed(t *testing.T) {
	for _, complaint := range needsComplaints(readSources(t)) {
		t.Error(complaint)
	}
}

func TestScenarios_ComplaintsGiveTheReason(t *testing.T) {
	const starts = "package x\n\nimport \"e2e/lab\"\n\nfunc f() { lab.Up() }\n"
	said := parse(t, "e2e/said/doc.go", []byte("// Package said.\n//\n//suite:needs cores=1\npackage said\n"))
	for name, row := range map[string]struct {
		path string
		want string
	}{
		"a scenario that says it":   {"e2e/said/x_test.go", ""},
		"a scenario that does not":  {"e2e/mute/x_test.go", "e2e/mute starts clusters"},
		"a program that starts one": {"e2e/mute/x.go", ""},
	} {
		t.Run(name, func(t *testing.T) {
			expectOne(t, needsComplaints([]source{said, parse(t, row.path, []byte(starts))}), row.want)
		})
	}
}

func needsComplaints(sources []source) []string {
	starts, says := map[string]bool{}, map[string]bool{}
	for _, s := range sources {
		folder := path.Dir(s.path)
		says[folder] = says[folder] || strings.Contains(string(s.text), "\n//suite:needs ")
		if s.isTest() && len(calls(s, "", "lab.Up", "duo.Start")) > 0 {
			starts[folder] = true
		}
	}
	var complaints []string
	for _, folder := range slices.Sorted(maps.Keys(starts)) {
		if !says[folder] {
			complaints = append(complaints, fmt.Sprintf("%s starts clusters in its tests and does not say what they need: "+
				"write a line such as \"//suite:needs cores=0.5 memory=2GiB takes=1m\" above its package clause, so that they run beside others", folder))
		}
	}
	return complaints
}
