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
	share  share    // if it measures time
	needs
}

// name is what people call it, and a part of it.
func (p testPackage) name() string {
	if len(p.only) == 0 {
		return p.path
	}
	return p.path + " " + strings.Join(p.only, ",")
}

// inOrder sorts packages as they begin: those first that have precedence or the shared clusters in turn, then the longest, so that none is left over at
// the end; those that need a core or the machine for themselves come last.
func inOrder(packages []testPackage) {
	slices.SortStableFunc(packages, func(a, b testPackage) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(b.takes, a.takes), cmp.Compare(a.path, b.path))
	})
}

// rank is the place of its kind in that order.
func (n needs) rank() int {
	switch {
	case n.alone:
		return 3
	case n.core:
		return 2
	case n.inTurn():
		return 0
	}
	return 1
}

// busierInFull is how much more of the cores a package gets in its long form, which has more pods and the race detector.
const busierInFull = 1.3

// inLongForm gives sorted packages more room. Those that run alone come first: their bounds are the narrowest, so they fail first.
func inLongForm(packages []testPackage) []testPackage {
	alone := max(0, slices.IndexFunc(packages, func(p testPackage) bool { return p.alone }))
	packages = slices.Concat(packages[alone:], packages[:alone])
	for i := range packages {
		packages[i].cores *= busierInFull
	}
	return packages
}

// next is the index of the package that can begin now; -1 when all have to wait. The clusters that are handed on get their tunnel after
// those have had them who want none.
func next(waiting []testPackage, running []needs, room needs) int {
	without := slices.ContainsFunc(waiting, func(p testPackage) bool { return p.pair && !p.tunnel })
	for i, p := range waiting {
		if p.tunnel && without || slices.ContainsFunc(running, p.excludes) {
			continue
		}
		if p.fits(room, running) {
			return i
		}
		if p.inTurn() { // smaller ones would take its room again and again, and others wait behind it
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
