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
	alone  bool    // it measures time: nothing else may run
	core   bool    // no request may fail: it has a core for itself, and nothing runs but others of its kind
	first  bool    // it measures time with more to spare: it gets the cores before others, which use what it leaves
	pair   bool    // it uses the two clusters that are handed from package to package
	tunnel bool    // and they are to be joined by a tunnel
	long   bool    // this is about the long form only
	takes  time.Duration
	// only are the tests that this is about, if not all; not are those that it is not about.
	only, not []string
}

const needsComment = "//suite:needs "

// errNoLab says that the tests of a package start no clusters: they are among the unit tests.
var errNoLab = errors.New("it does not say what it needs")

// needsOf reads what a package says in its files: once for all of its tests, and once more for each part that needs something else.
func needsOf(folder string, files []string, long bool) ([]needs, error) {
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
			if long || !n.long {
				all = append(all, n)
			}
		}
	}
	all = longFirst(all)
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

// longFirst takes the tests of lines about the long form out of the other lines, and drops those that are left without any.
func longFirst(all []needs) (out []needs) {
	moved := func(test string) bool {
		return slices.ContainsFunc(all, func(n needs) bool { return n.long && slices.Contains(n.only, test) })
	}
	for _, n := range all {
		if !n.long && len(n.only) > 0 {
			if n.only = slices.DeleteFunc(slices.Clone(n.only), moved); len(n.only) == 0 {
				continue
			}
		}
		out = append(out, n)
	}
	return out
}

// parseNeeds reads `cores=0.7 memory=2GiB takes=4m` or `machine only=TestA,TestB takes=2m`.
func parseNeeds(text string) (needs, error) {
	n := needs{memory: 256 << 20, takes: time.Second}
	for _, word := range strings.Fields(text) {
		key, value, _ := strings.Cut(word, "=")
		var err error
		switch key {
		case "machine":
			n.alone = true
		case "core":
			n.core, n.cores = true, 1
		case "precedence":
			n.first = true
		case "long":
			n.long = true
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
			err = errors.New("the words are machine, core, precedence, pair, long, cores=, memory=, takes= and only=")
		}
		if err != nil {
			return n, fmt.Errorf("%s%s: %q: %w", needsComment, text, word, err)
		}
	}
	if n.timed() && n.pair {
		return n, fmt.Errorf("%s%s: tests that measure time start clusters of their own, so leave out pair", needsComment, text)
	}
	if n.long && len(n.only) == 0 {
		return n, fmt.Errorf("%s%s: say with only= which tests need that in their long form", needsComment, text)
	}
	return n, nil
}

// timed says whether it measures time.
func (n needs) timed() bool { return n.alone || n.core || n.first }

// inTurn says whether it needs something that one package has at a time.
func (n needs) inTurn() bool { return n.first || n.pair }

// excludes says whether two never run together, however large the machine is.
func (n needs) excludes(o needs) bool {
	return n.alone || o.alone || n.core != o.core || n.first && o.first || n.pair && o.pair
}

// fits says whether one more can run beside others.
func (n needs) fits(room needs, others []needs) bool {
	if len(others) == 0 {
		return true // nobody else will ever leave more room
	}
	for _, o := range others {
		if n.excludes(o) {
			return false
		}
		room.cores -= o.cores
		room.memory -= o.memory
	}
	return n.cores <= room.cores && n.memory <= room.memory
}
