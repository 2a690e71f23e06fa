// Package footprint snapshots the state of a cluster or node, so that a test can check that uninstalling leaves nothing
// behind. It covers all API objects, and a node's kernel state, files, processes and ports.
//
// The package is independent of Spillway. It omits values that change on their own (counters, ages, heartbeats,
// resource versions). Everything else counts, including an object recreated under the same name. Secret data is
// compared by hash and never shown.
//
//	before, err := footprint.SnapshotCluster(ctx, config)
//	…
//	now, err := footprint.SnapshotCluster(ctx, config)
//	for _, diff := range footprint.Diff(before, now) { … }   // "+ secrets spillway-system/spillway-tunnel"
//
//suite:needs cores=0.15 memory=1GiB takes=70s
package footprint

import (
	"fmt"
	"maps"
	"slices"
)

// Footprint maps the name of each item to unordered lines that describe it.
type Footprint map[string][]string

// add records an item, or appends lines to an existing one.
func (f Footprint) add(name string, lines ...string) { f[name] = append(f[name], lines...) }

// Diff lists the items that were removed (-), added (+) or changed (~), in a stable order. It returns nil if nothing
// differs.
func Diff(before, now Footprint) []string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if _, ok := now[name]; !ok {
			out = append(out, "- "+name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(now)) {
		oldLines, ok := before[name]
		if !ok {
			out = append(out, "+ "+name)
			continue
		}

		removed := subtract(oldLines, now[name])
		added := subtract(now[name], oldLines)
		for _, line := range removed {
			out = append(out, fmt.Sprintf("~ %s: was %s", name, line))
		}

		for _, line := range added {
			out = append(out, fmt.Sprintf("~ %s: now %s", name, line))
		}
	}

	return out
}

// subtract returns the multiset difference a - b, sorted.
func subtract(a, b []string) []string {
	count := map[string]int{}
	for _, line := range b {
		count[line]++
	}

	var out []string
	for _, line := range a {
		count[line]--
		if count[line] < 0 {
			out = append(out, line)
		}
	}

	slices.Sort(out)
	return out
}

// Without returns a copy of f without the items for which skip returns true.
func (f Footprint) Without(skip func(name string) bool) Footprint {
	out := maps.Clone(f)
	maps.DeleteFunc(out, func(name string, _ []string) bool { return skip(name) })
	return out
}
