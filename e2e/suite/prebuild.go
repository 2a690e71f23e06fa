//go:build linux

package main

import (
	"context"
	"errors"
	"regexp"
	"slices"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// prebuild builds the programs that some tests on real nodes need. The tests would otherwise build them on demand, and
// keep all cores busy for minutes while other tests run.
func (r *runner) prebuild(ctx context.Context, packages []testPackage) error {
	for _, program := range []struct {
		what   string
		tests  string // pattern of "PACKAGE TEST"
		wanted bool
		build  func(context.Context) (string, error)
	}{
		{"the first release of Spillway", "TestUpgradeFromFirstRelease", true, lab.FirstRelease().Build},
		{"the second release of Spillway", "SecondRelease|TestUpgradeRemovesCopies|^e2e/pools|TestKarpenter", true, lab.SecondRelease().Build},
		{"the third release of Spillway", "(First|Second|Third)Release", true, lab.ThirdRelease().Build},
		{"the previous release of Spillway", "^e2e/(install|transfers) Test(Upgrade|RollBack)|PreviousRelease", true, lab.PreviousRelease().Build},
		{"ExternalDNS", "TestExchange$", r.long, lab.BuildExternalDNS},
	} {
		pattern := regexp.MustCompile(program.tests)
		runs := slices.ContainsFunc(packages, func(p testPackage) bool {
			return slices.ContainsFunc(p.tests, func(test string) bool { return pattern.MatchString(p.path + " " + test) })
		})
		if !runs || !program.wanted || len(framework.MissingPrerequisites()) > 0 {
			continue
		}

		r.reporter.logf("building %s, which takes minutes the first time", program.what)
		// the test reports ErrNoHistory itself
		if _, err := program.build(ctx); err != nil && !errors.Is(err, lab.ErrNoHistory) {
			return err
		}
	}

	return nil
}
