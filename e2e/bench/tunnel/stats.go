//go:build linux

package main

import (
	"math"
	"slices"

	"github.com/spillway-dev/spillway/e2e/bench/benchutil"
)

// quartiles summarizes repeated measurements. They are NaN if there are none.
type quartiles struct{ lower, median, upper float64 }

func newQuartiles(values []float64) quartiles {
	if len(values) == 0 {
		return quartiles{math.NaN(), math.NaN(), math.NaN()}
	}
	sorted := slices.Sorted(slices.Values(values))
	n := len(values)
	return quartiles{sorted[n/4], benchutil.Median(sorted), sorted[n-1-n/4]}
}

// summarize summarizes one metric of a scenario in the given rounds. It skips samples without that metric.
func summarize(rounds []round, name string, metric func(sample) float64) quartiles {
	var values []float64
	for _, r := range rounds {
		for _, p := range r.Pairs {
			for _, s := range []sample{p.Subject, p.Baseline} {
				if s.Way == name && metric(s) > 0 {
					values = append(values, metric(s))
				}
			}
		}
	}

	return newQuartiles(values)
}

// ratio is a metric of a subject, divided by that of its baseline.
type ratio struct {
	value     float64 // NaN if not measured
	low, high float64 // the 95 % confidence interval of value; NaN with fewer than two rounds
	pairs     quartiles
	count     int // of pairs
}

// compare returns the geometric mean of the rounds' median ratios. The confidence interval is over rounds, because the
// pairs of a round share their processes and are not independent.
func compare(rounds []round, metric func(sample) float64) ratio {
	var all, logs []float64
	for _, r := range rounds {
		var ratios []float64
		for _, p := range r.Pairs {
			a := metric(p.Subject)
			b := metric(p.Baseline)
			if a > 0 && b > 0 {
				ratios = append(ratios, a/b)
			}
		}

		if len(ratios) > 0 {
			all = append(all, ratios...)
			logs = append(logs, math.Log(benchutil.Median(ratios)))
		}
	}

	mean, margin := meanWithMargin(logs)
	return ratio{math.Exp(mean), math.Exp(mean - margin), math.Exp(mean + margin), newQuartiles(all), len(all)}
}

// meanWithMargin returns the mean of values and its 95 % margin of error. Each is NaN if there are too few values.
func meanWithMargin(values []float64) (mean, margin float64) {
	n := float64(len(values))
	var sum, squares float64
	for _, v := range values {
		sum += v
	}

	mean = sum / n
	if n < 2 {
		return mean, math.NaN()
	}

	for _, v := range values {
		squares += (v - mean) * (v - mean)
	}

	// Student's t by degrees of freedom. Beyond the table, its last entry makes the margin slightly too wide.
	t := []float64{12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23}
	return mean, t[min(len(values)-1, len(t))-1] * math.Sqrt(squares/(n-1)/n)
}
