//go:build linux

package main

import (
	"math"
	"slices"

	"github.com/spillway-dev/spillway/e2e/bench/benchutil"
)

// summary aggregates repeated measurements. The zero value means that there are none.
type summary struct {
	min, median, max float64
	n                int
}

func summarize(values []float64) summary {
	if len(values) == 0 {
		return summary{}
	}
	return summary{slices.Min(values), benchutil.Median(values), slices.Max(values), len(values)}
}

// medianRatio returns the median of the per-round ratios, which cancels noise that affects a whole round. It returns
// NaN if no round has both values.
func medianRatio(numerators, denominators map[int]float64) float64 {
	var ratios []float64
	for round, a := range numerators {
		if b, ok := denominators[round]; ok && b > 0 {
			ratios = append(ratios, a/b)
		}
	}
	if len(ratios) == 0 {
		return math.NaN()
	}
	return benchutil.Median(ratios)
}

// byRound returns one metric of a load's samples, keyed by round.
func (r *result) byRound(load string, pods int, rttMs float64, metric func(sample) float64) map[int]float64 {
	values := map[int]float64{}
	for _, s := range r.Samples {
		if s.Load == load && s.Pods == pods && s.RoundTripMs == rttMs {
			values[s.Round] = metric(s)
		}
	}
	return values
}

// summarizeRounds summarizes one metric of a load over all rounds.
func (r *result) summarizeRounds(load string, pods int, rttMs float64, metric func(sample) float64) summary {
	var values []float64
	for _, v := range r.byRound(load, pods, rttMs, metric) {
		values = append(values, v)
	}
	return summarize(values)
}

func readySeconds(s sample) float64       { return s.ReadySeconds }
func goneSeconds(s sample) float64        { return s.GoneSeconds }
func secretsGoneSeconds(s sample) float64 { return s.SecretsGoneSeconds }

// cpuSeconds returns a metric that sums the CPU seconds of the given components in one cluster.
func cpuSeconds(pick func(sample) *cost, components ...string) func(sample) float64 {
	return func(s sample) float64 {
		var sum float64
		for _, name := range components {
			sum += pick(s).CPUSeconds[name]
		}
		return sum
	}
}

func sum(counts map[string]int64) int64 {
	var n int64
	for _, count := range counts {
		n += count
	}
	return n
}
