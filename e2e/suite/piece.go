//go:build linux

package main

import (
	"cmp"
	"slices"
	"time"
)

// form is how a part of the extended tier runs.
type form string

const (
	formShort form = "short" // a scenario that .ci/run omits
	formMake  form = "make"  // a make target, which runs alone
	formLong  form = "long"  // any scenario, in its long form and with the race detector
)

// longFormFactor estimates the duration of a long form that has never passed from that of the short form.
const longFormFactor = 2

// extendedPart is a unit of the extended tier. The record stores the last pass of each.
type extendedPart struct {
	form form
	// testPackage.takes is the expected duration in this form. With formMake, path holds the arguments of make.
	testPackage
	last pass
	age  int
}

func (p extendedPart) name() string { return string(p.form) + " " + p.testPackage.name() }

// extendedParts returns the parts of the extended tier, those that passed longest ago first.
func extendedParts(packages []testPackage, passes record, age func(commit string) int) []extendedPart {
	var parts []extendedPart
	for _, p := range plan(packages, tierExtended, false) {
		parts = append(parts, extendedPart{form: formShort, testPackage: p})
	}

	for _, args := range []string{
		"test-race", "test-versions VERSIONS=1.31", "test-versions VERSIONS=1.31,1.37", "test-versions VERSIONS=1.37,1.31",
		"unprivileged-demo", "unprivileged-images",
	} {
		parts = append(parts, extendedPart{form: formMake,
			testPackage: testPackage{path: args, requirements: requirements{takes: 15 * time.Minute}}})
	}

	for _, p := range packages {
		if !p.long {
			p.takes *= longFormFactor
		}
		parts = append(parts, extendedPart{form: formLong, testPackage: p})
	}

	ages := map[string]int{}
	for i := range parts {
		p := &parts[i]
		p.last = passes[p.name()]
		if _, known := ages[p.last.commit]; !known {
			ages[p.last.commit] = age(p.last.commit)
		}
		p.age = ages[p.last.commit]
		p.takes = cmp.Or(p.last.took, p.takes)
	}

	slices.SortStableFunc(parts, func(a, b extendedPart) int { return cmp.Compare(b.age, a.age) })
	return parts
}

// nextBatch splits the sorted parts into those that run together next, and the rest. The batch has the first part, even
// if that exceeds the budget, and as many of the parts of the same form that follow it as fit.
func nextBatch(parts []extendedPart, budget time.Duration, capacity requirements) (batch, rest []extendedPart) {
	batch = []extendedPart{parts[0]}
	i := 1
	for ; i < len(parts) && parts[i].form == parts[0].form && parts[0].form != formMake; i++ {
		if grown := append(slices.Clone(batch), parts[i]); estimate(grown, capacity) <= max(budget, parts[0].takes) {
			batch = grown
		} else {
			rest = append(rest, parts[i])
		}
	}
	return batch, append(rest, parts[i:]...)
}

// estimate returns how long parts take, without compiling.
func estimate(parts []extendedPart, capacity requirements) (total time.Duration) {
	byForm := map[form][]testPackage{}
	for _, p := range parts {
		if p.form == formMake {
			total += p.takes
			continue
		}
		byForm[p.form] = append(byForm[p.form], p.testPackage)
	}

	for f, packages := range byForm {
		total += replay(plan(packages, tierAll, f == formLong), capacity)
	}
	return total
}
