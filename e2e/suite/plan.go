//go:build linux

package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// testPackage is a package whose tests are to be run, or the part of one that needs something else than the rest.
type testPackage struct {
	path   string // such as e2e/joined
	folder string
	binary string   // its compiled tests
	tests  []string // the names of those to run
	needs
}

// name is what people call it, and a part of it.
func (p testPackage) name() string {
	switch {
	case len(p.only) == 0:
		return p.path
	case p.main:
		return p.path + " " + tierMain
	}
	return p.path + " " + strings.Join(p.only, ",")
}

// longFormCores is the factor by which a package needs more cores in its long form, which has more pods and the race detector.
const longFormCores = 1.3

// plan returns the packages of a tier in the order in which they start: the users of the shared pair, which cannot overlap, then the longest.
func plan(packages []testPackage, tier string, long bool) []testPackage {
	packages = slices.DeleteFunc(slices.Clone(packages), func(p testPackage) bool { return tier != tierAll && p.main != (tier == tierMain) })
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

// next returns the index of the package that can start now, or -1. The shared pair gets its tunnel after all packages that want none have used it.
func next(waiting []testPackage, running []needs, room needs) int {
	without := slices.ContainsFunc(waiting, func(p testPackage) bool { return p.pair && !p.tunnel })
	pairInUse := slices.ContainsFunc(running, func(n needs) bool { return n.pair })
	for i, p := range waiting {
		if p.tunnel && without || p.pair && pairInUse {
			continue
		}
		if p.fits(room, running) {
			return i
		}
		if p.pair { // smaller packages would starve it, and with it all later users of the pair
			break
		}
	}
	return -1
}

// choose are the tests of a package that match the first part of a pattern of -run, which is about them and not about their parts.
func (p testPackage) choose(all []string, run string) ([]string, error) {
	top, _, _ := strings.Cut(run, "/")
	pattern, err := regexp.Compile(top)
	if err != nil {
		return nil, fmt.Errorf("-run %s: %w", run, err)
	}
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		return !pattern.MatchString(name) || len(p.only) > 0 && !slices.Contains(p.only, name) || slices.Contains(p.not, name)
	}), nil
}

// pattern is what -test.run has to be for the chosen tests, and for the parts that a pattern of -run asks for.
func (p testPackage) pattern(run string) string {
	_, parts, some := strings.Cut(run, "/")
	pattern := "^(" + strings.Join(p.tests, "|") + ")$"
	if some {
		pattern += "/" + parts
	}
	return pattern
}
