package main

import (
	"context"
	"slices"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// buildAhead builds what the long form of some tests runs. They would do it themselves, and keep all cores busy for minutes while others measure time.
func (r *runner) buildAhead(ctx context.Context, packages []testPackage) error {
	if !r.long {
		return nil
	}
	for _, program := range []struct {
		test, what string
		build      func(context.Context) (string, error)
	}{
		{"TestWrongClock", "spillwayd with a clock that can be wrong", lab.BuildWithClock},
		{"TestExchange", "ExternalDNS", lab.BuildExternalDNS},
	} {
		if !slices.ContainsFunc(packages, func(p testPackage) bool { return slices.Contains(p.tests, program.test) }) {
			continue
		}
		r.tell.line("building %s for %s, which takes minutes the first time", program.what, program.test)
		if _, err := program.build(ctx); err != nil {
			return err
		}
	}
	return nil
}
