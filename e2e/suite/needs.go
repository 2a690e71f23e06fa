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

// needs is what a package asks of the machine while its tests run, or what the machine has.
type needs struct {
	cores  float64 // how busy it keeps them on average
	memory int64   // bytes, of everything that it starts
	main   bool    // it belongs to the main tier
	pair   bool    // it uses the two clusters that are handed from package to package
	tunnel bool    // and they are to be joined by a tunnel
	takes  time.Duration
	// only are the tests that this is about, if not all; not are those that it is not about.
	only, not []string
}

const needsComment = "//suite:needs "

// errNoLab says that the tests of a package start no clusters: they are among the unit tests.
var errNoLab = errors.New("it does not say what it needs")

// needsOf reads what a package says in its files: once for all of its tests, and once more for each part that needs something else.
func needsOf(folder string, files []string) ([]needs, error) {
	var all []needs
	for _, name := range files {
		text, err := os.ReadFile(filepath.Join(folder, name))
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(text)) {
			rest, ok := strings.CutPrefix(strings.TrimSpace(line), needsComment)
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
	slices.SortStableFunc(all, func(a, b needs) int { return cmp.Compare(len(a.only), len(b.only)) })
	switch {
	case len(all) == 0:
		return nil, errNoLab
	case len(all[0].only) > 0:
		return nil, errors.New("it says only what a part of its tests needs: write a line without only= as well")
	case len(all) > 1 && len(all[1].only) == 0:
		return nil, errors.New("it says twice what it needs: only one line may do without only=")
	}
	for _, part := range all[1:] {
		all[0].not = append(all[0].not, part.only...)
	}
	return all, nil
}

// parseNeeds reads `cores=0.7 memory=2GiB takes=4m` or `main only=TestA,TestB takes=2m`.
func parseNeeds(text string) (needs, error) {
	n := needs{memory: 256 << 20, takes: time.Second}
	for _, word := range strings.Fields(text) {
		key, value, _ := strings.Cut(word, "=")
		var err error
		switch key {
		case "main":
			n.main = true
		case "cores":
			n.cores, err = strconv.ParseFloat(value, 64)
		case "memory":
			var q resource.Quantity
			q, err = resource.ParseQuantity(strings.TrimSuffix(value, "B"))
			n.memory = q.Value()
		case "takes":
			n.takes, err = time.ParseDuration(value)
		case "pair":
			if n.pair, n.tunnel = true, value == "tunnel"; value != "" && !n.tunnel {
				err = errors.New("a pair is one with a tunnel (pair=tunnel) or without one (pair)")
			}
		case "only":
			n.only = strings.Split(value, ",")
		default:
			err = errors.New("the words are main, pair, cores=, memory=, takes= and only=")
		}
		if err != nil {
			return n, fmt.Errorf("%s%s: %q: %w", needsComment, text, word, err)
		}
	}
	if n.main && n.pair {
		return n, fmt.Errorf("%s%s: the shared pair has real nodes, which the main tier must not need", needsComment, text)
	}
	return n, nil
}

// fits says whether one more can run beside others.
func (n needs) fits(room needs, others []needs) bool {
	if len(others) == 0 {
		return true // nobody else will ever leave more room
	}
	for _, o := range others {
		room.cores -= o.cores
		room.memory -= o.memory
	}
	return n.cores <= room.cores && n.memory <= room.memory
}
