//go:build linux

package main

import (
	"context"
	"errors"
	"slices"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// buildAhead builds what some tests on real nodes run. They would do it themselves, and keep all cores busy for minutes while others run.
func (r *runner) buildAhead(ctx context.Context, packages []testPackage) error {
	for _, program := range []struct {
		test, what string
		wanted     bool
		build      func(context.Context) (string, error)
	}{
		{"TestUpgradeFromFirstRelease", "the first version of Spillway", true, lab.FirstRelease().Build},
		{"TestUpgradeFromPreviousRelease", "the previous release of Spillway", true, lab.PreviousRelease().Build},
		{"TestKarpenter", "the previous release of Spillway", true, lab.PreviousRelease().Build},
		{"TestExchange", "ExternalDNS", r.long, lab.BuildExternalDNS},
	} {
		runs := slices.ContainsFunc(packages, func(p testPackage) bool { return slices.Contains(p.tests, program.test) })
		if !runs || !program.wanted || len(framework.Missing()) > 0 {
			continue
		}
		r.tell.line("building %s for %s, which takes minutes the first time", program.what, program.test)
		if _, err := program.build(ctx); err != nil && !errors.Is(err, lab.ErrNoHistory) { // the test says that
			return err
		}
	}
	return nil
}
