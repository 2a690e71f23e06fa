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

// byRound returns one metric of a scenario, keyed by round.
func (r *result) byRound(name string, metric func(sample) float64) map[int]float64 {
	values := map[int]float64{}
	for _, s := range r.Samples {
		if s.Way == name {
			values[s.Round] = metric(s)
		}
	}
	return values
}

// summarizeRounds summarizes one metric of a scenario over all rounds.
func (r *result) summarizeRounds(name string, metric func(sample) float64) summary {
	var values []float64
	for _, v := range r.byRound(name, metric) {
		values = append(values, v)
	}
	return summarize(values)
}

// medianRatio returns the median of the per-round ratios, which cancels noise that affects a whole round. It returns
// NaN if no round has both values.
func (r *result) medianRatio(name, baseline string, metric func(sample) float64) float64 {
	baselineValues := r.byRound(baseline, metric)
	var ratios []float64
	for round, a := range r.byRound(name, metric) {
		if b := baselineValues[round]; b > 0 {
			ratios = append(ratios, a/b)
		}
	}
	if len(ratios) == 0 {
		return math.NaN()
	}
	return benchutil.Median(ratios)
}
