//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
)

// maxOverheadRatio is the target for the API server's CPU time for plain pods, against a cluster without Spillway.
const maxOverheadRatio = 1.05

func consumerOverhead(s overheadSample) overheadCPU { return s.Consumer }
func providerOverhead(s overheadSample) overheadCPU { return s.Provider }

// peeringCounts returns the numbers of Peerings that were measured.
func peeringCounts(samples []overheadSample) []int {
	var counts []int
	for _, s := range samples {
		counts = append(counts, s.Peerings)
	}
	return slices.Compact(counts)
}

// medianOverhead returns the median of a metric over the rounds.
func medianOverhead(samples []overheadSample, kind string, peerings int, metric func(overheadSample) float64) float64 {
	var values []float64
	for _, s := range samples {
		if s.Kind == kind && s.Peerings == peerings {
			values = append(values, metric(s))
		}
	}
	return summarize(values).median
}

func apiServerRatio(pick func(overheadSample) overheadCPU) func(overheadSample) float64 {
	return func(s overheadSample) float64 { return pick(s).APIServer / s.Control.APIServer }
}

func overheadTable(b *strings.Builder, samples []overheadSample) {
	if len(samples) == 0 {
		return
	}

	header := "as\tPeerings"
	for _, kind := range overheadKinds() {
		header += fmt.Sprintf("\t%d %s", objectsOf(kind, samples[0].Objects), kind)
	}

	rows := []string{header + "\tCPU of Spillway per pod"}
	for i, pick := range []func(overheadSample) overheadCPU{consumerOverhead, providerOverhead} {
		for _, peerings := range peeringCounts(samples) {
			row := fmt.Sprintf("%s\t%d", []string{"consumer", "provider"}[i], peerings)
			for _, kind := range overheadKinds() {
				row += "\t" + formatRatio(medianOverhead(samples, kind, peerings, apiServerRatio(pick)))
			}
			perPod := medianOverhead(samples, kindPods, peerings, func(s overheadSample) float64 { return pick(s).Spillway / float64(s.Objects) })
			rows = append(rows, fmt.Sprintf("%s\t%.1f ms", row, 1000*perPod))
		}
	}
	writeTable(b, "CPU of the API server for objects that do not use Spillway, against a cluster without it", rows...)
}

// overheadVerdicts compares the overhead with its target, in the consumer or the provider, whichever has more.
func overheadVerdicts(samples []overheadSample) []verdict {
	var list []verdict
	for _, peerings := range peeringCounts(samples) {
		if peerings == 0 || samples[0].Objects != overheadObjects {
			continue
		}
		ratio := max(medianOverhead(samples, kindPods, peerings, apiServerRatio(consumerOverhead)),
			medianOverhead(samples, kindPods, peerings, apiServerRatio(providerOverhead)))
		list = append(list, verdict{fmt.Sprintf("API server CPU for plain pods, Peerings: %d", peerings), ratio, maxOverheadRatio, "%.2f ×"})
	}
	return list
}
