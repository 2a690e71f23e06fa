//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
)

// requirements describes what a package needs while its tests run. It also represents the machine's capacity.
type requirements struct {
	cores  float64 // average CPU usage
	memory int64   // bytes, including all child processes
	tier   string  // tierMain, tierPresubmit or tierExtended
	part   string  // distinguishes the lines of a package; empty for the line without only=
	long   bool    // runs only in the long form
	pair   bool    // uses the shared pair of clusters
	tunnel bool    // needs the shared pair with a tunnel
	takes  time.Duration
	// only restricts the requirements to these tests, if set. excluded lists the tests that other lines cover.
	only, excluded []string
}

const needsDirective = "//suite:needs "

// errNoRequirements means that a package has no suite:needs line. Its tests start no clusters and run as unit tests.
var errNoRequirements = errors.New("it does not declare its requirements")

// readRequirements parses the suite:needs lines of a package: one for the package, and one for each group of tests with
// different requirements.
func readRequirements(dir string, files []string) ([]requirements, error) {
	var all []requirements
	for _, name := range files {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}

		for line := range strings.Lines(string(text)) {
			rest, ok := strings.CutPrefix(strings.TrimSpace(line), needsDirective)
			if !ok {
				continue
			}
			n, err := parseNeeds(rest)
			if err != nil {
				return nil, err
			}
			all = append(all, n)
		}
	}

	slices.SortStableFunc(all, func(a, b requirements) int { return cmp.Compare(len(a.only), len(b.only)) })
	switch {
	case len(all) == 0:
		return nil, errNoRequirements
	case len(all[0].only) > 0:
		return nil, errors.New("it declares requirements for only some tests: add a line without only= as well")
	case len(all) > 1 && len(all[1].only) == 0:
		return nil, errors.New("it declares its requirements twice: only one line may omit only=")
	}

	parts := map[string]bool{}
	for _, n := range all[1:] {
		if i := slices.IndexFunc(n.only, func(test string) bool { return slices.Contains(all[0].excluded, test) }); i >= 0 {
			return nil, fmt.Errorf("two lines list %s: keep it in one", n.only[i])
		}
		if parts[n.part] {
			return nil, fmt.Errorf("two lines have name=%s: rename one", n.part)
		}
		parts[n.part] = true
		all[0].excluded = append(all[0].excluded, n.only...)
	}

	return all, nil
}

// parseNeeds reads `cores=0.7 memory=2GiB takes=4m` or `presubmit name=core only=TestA,TestB takes=2m`.
func parseNeeds(text string) (requirements, error) {
	n := requirements{tier: tierExtended, memory: 256 << 20, takes: time.Second}
	for _, word := range strings.Fields(text) {
		key, value, _ := strings.Cut(word, "=")
		var err error
		switch key {
		case tierMain, tierPresubmit, tierExtended:
			n.tier = key
		case "long":
			n.long = true
		case "name":
			n.part = value
		case "cores":
			n.cores, err = strconv.ParseFloat(value, 64)
		case "memory":
			var q resource.Quantity
			q, err = resource.ParseQuantity(strings.TrimSuffix(value, "B"))
			n.memory = q.Value()
		case "takes":
			n.takes, err = time.ParseDuration(value)
		case "pair":
			n.pair = true
			n.tunnel = value == "tunnel"
			if value != "" && !n.tunnel {
				err = errors.New("use pair=tunnel for a pair with a tunnel, or pair for one without")
			}
		case "only":
			n.only = strings.Split(value, ",")
		default:
			err = errors.New("valid keys are main, presubmit, extended, long, pair, cores=, memory=, takes=, name= and only=")
		}
		if err != nil {
			return n, fmt.Errorf("%s%s: %q: %w", needsDirective, text, word, err)
		}
	}

	if len(n.only) == 1 {
		n.part = cmp.Or(n.part, n.only[0])
	}

	switch {
	case n.tier == tierMain && n.pair:
		return n, fmt.Errorf("%s%s: the shared pair has real nodes, which the main tier must not need", needsDirective, text)
	case (n.part == "") != (len(n.only) == 0):
		return n, fmt.Errorf("%s%s: a line that lists several tests needs name=, and a line without only= has none", needsDirective, text)
	}
	return n, nil
}

// fits reports whether n fits into capacity next to the running packages.
func (n requirements) fits(capacity requirements, running []requirements) bool {
	if len(running) == 0 {
		return true // an oversized package runs alone
	}
	for _, o := range running {
		capacity.cores -= o.cores
		capacity.memory -= o.memory
	}
	return n.cores <= capacity.cores && n.memory <= capacity.memory
}
