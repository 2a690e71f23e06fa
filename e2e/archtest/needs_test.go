package archtest

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// A scenario package without a //suite:needs directive would run with the unit tests, which must not need a cluster.
func TestScenarios_DeclareResources(t *testing.T) {
	for _, violation := range needsViolations(readSources(t)) {
		t.Error(violation)
	}
}

func TestScenarios_ViolationsGiveTheReason(t *testing.T) {
	const starts = "package x\n\nimport \"e2e/lab\"\n\nfunc f() { lab.Up() }\n"
	declared := parse(t, "e2e/declared/doc.go", []byte("// Package declared.\n//\n//suite:needs cores=1\npackage declared\n"))
	for name, row := range map[string]struct {
		path string
		want string
	}{
		"scenario with a directive":    {"e2e/declared/x_test.go", ""},
		"scenario without a directive": {"e2e/undeclared/x_test.go", "e2e/undeclared starts clusters"},
		"program that starts clusters": {"e2e/undeclared/x.go", ""},
	} {
		t.Run(name, func(t *testing.T) {
			expectOne(t, needsViolations([]source{declared, parse(t, row.path, []byte(starts))}), row.want)
		})
	}
}

func needsViolations(sources []source) []string {
	starts := map[string]bool{}
	declares := map[string]bool{}
	for _, s := range sources {
		dir := path.Dir(s.path)
		declares[dir] = declares[dir] || strings.Contains(string(s.text), "\n//suite:needs ")
		if s.isTest() && len(calls(s, "", "lab.Up", "framework.Start")) > 0 {
			starts[dir] = true
		}
	}

	var violations []string
	for _, dir := range slices.Sorted(maps.Keys(starts)) {
		if !declares[dir] {
			violations = append(violations, fmt.Sprintf("%s starts clusters in its tests and does not declare its resources: "+
				"write a line such as \"//suite:needs cores=0.5 memory=2GiB takes=1m\" above its package clause, so that the runner can schedule it", dir))
		}
	}
	return violations
}
