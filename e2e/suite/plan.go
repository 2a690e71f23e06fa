//go:build linux

package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// testPackage is a package to run, or a part of one that has its own requirements.
type testPackage struct {
	path   string // such as e2e/joined
	dir    string
	binary string   // path of the test binary
	tests  []string // names of the package's tests; after compileAll, of those to run
	requirements
}

// name returns the display name of the package or part.
func (p testPackage) name() string { return strings.TrimSpace(p.path + " " + p.part) }

// inTier reports whether a value of -tier selects the part.
func (p testPackage) inTier(tier string) bool {
	return tier == p.tier || tier == tierAll || (tier == tierE2E && p.tier != tierMain)
}

// longFormCores is the factor by which a package needs more cores in its long form, which has more pods and the race
// detector.
const longFormCores = 1.3

// plan returns the packages of a tier in the order in which they start: the users of the shared pair, which cannot
// overlap, then the longest.
func plan(packages []testPackage, tier string, long bool) []testPackage {
	packages = slices.DeleteFunc(slices.Clone(packages),
		func(p testPackage) bool { return !p.inTier(tier) || (p.long && !long) })
	rank := func(p testPackage) int {
		if p.pair {
			return 0
		}
		return 1
	}

	slices.SortStableFunc(packages, func(a, b testPackage) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.takes, a.takes), cmp.Compare(a.path, b.path))
	})
	if long {
		for i := range packages {
			packages[i].cores *= longFormCores
		}
	}
	return packages
}

// nextRunnable returns the index of a package that can start now, or -1. Packages that need the shared pair with a
// tunnel wait for all that need it without one.
func nextRunnable(waiting []testPackage, running []requirements, capacity requirements) int {
	plainPairWaiting := slices.ContainsFunc(waiting, func(p testPackage) bool { return p.pair && !p.tunnel })
	pairInUse := slices.ContainsFunc(running, func(n requirements) bool { return n.pair })
	for i, p := range waiting {
		if (p.tunnel && plainPairWaiting) || (p.pair && pairInUse) {
			continue
		}
		if p.fits(capacity, running) {
			return i
		}
		if p.pair { // smaller packages would starve it, and with it all later users of the pair
			break
		}
	}

	return -1
}

// replay returns how long the scheduler takes for a plan if each package runs for its declared duration.
func replay(waiting []testPackage, capacity requirements) time.Duration {
	waiting = slices.Clone(waiting)
	var now time.Duration
	var running []requirements
	var ends []time.Duration // of running
	for len(waiting)+len(running) > 0 {
		if i := nextRunnable(waiting, running, capacity); i >= 0 {
			running = append(running, waiting[i].requirements)
			ends = append(ends, now+waiting[i].takes)
			waiting = slices.Delete(waiting, i, i+1)
			continue
		}

		now = slices.Min(ends)
		i := slices.Index(ends, now)
		running = slices.Delete(running, i, i+1)
		ends = slices.Delete(ends, i, i+1)
	}

	return now
}

// selectTests returns the package's tests that match the top-level element of the -run pattern.
func (p testPackage) selectTests(all []string, run string) ([]string, error) {
	top, _, _ := strings.Cut(run, "/")
	pattern, err := regexp.Compile(top)
	if err != nil {
		return nil, fmt.Errorf("-run %s: %w", run, err)
	}
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		return !pattern.MatchString(name) || (len(p.only) > 0 && !slices.Contains(p.only, name)) || slices.Contains(p.excluded, name)
	}), nil
}

// pattern returns the -test.run value for the selected tests, followed by the subtest elements of the -run pattern.
func (p testPackage) pattern(run string) string {
	_, subtests, hasSubtests := strings.Cut(run, "/")
	pattern := "^(" + strings.Join(p.tests, "|") + ")$"
	if hasSubtests {
		pattern += "/" + subtests
	}
	return pattern
}
