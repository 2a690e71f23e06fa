//go:build linux

package main

import (
	"math"
	"testing"

	"github.com/spillway-dev/spillway/e2e/bench/benchutil"
)

func TestSummarize(t *testing.T) {
	for name, row := range map[string]struct {
		values []float64
		want   summary
	}{
		"nothing":    {nil, summary{}},
		"one":        {[]float64{2}, summary{2, 2, 2, 1}},
		"odd":        {[]float64{9, 1, 3}, summary{1, 3, 9, 3}},
		"even":       {[]float64{4, 1, 2, 9}, summary{1, 3, 9, 4}},
		"all equal":  {[]float64{5, 5}, summary{5, 5, 5, 2}},
		"descending": {[]float64{3, 2, 1}, summary{1, 2, 3, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := summarize(row.values); got != row.want {
				t.Errorf("got %+v, want %+v", got, row.want)
			}
		})
	}
}

func TestMedian_DoesNotModifyInput(t *testing.T) {
	values := []float64{3, 1, 2}
	benchutil.Median(values)
	if values[0] != 3 {
		t.Errorf("the values were sorted in place: %v", values)
	}
}

func TestRatio(t *testing.T) {
	for name, row := range map[string]struct {
		numerators, denominators map[int]float64
		want                     float64 // NaN: unknown
	}{
		"no rounds":                       {nil, nil, math.NaN()},
		"no round in common":              {map[int]float64{1: 2}, map[int]float64{2: 1}, math.NaN()},
		"one round":                       {map[int]float64{1: 3}, map[int]float64{1: 2}, 1.5},
		"a disturbed round disturbs both": {map[int]float64{1: 2, 2: 20, 3: 2.2}, map[int]float64{1: 1, 2: 10, 3: 1}, 2},
		"zero is not a measurement":       {map[int]float64{1: 2, 2: 2}, map[int]float64{1: 0, 2: 1}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			got := medianRatio(row.numerators, row.denominators)
			if got != row.want && !(math.IsNaN(got) && math.IsNaN(row.want)) {
				t.Errorf("got %v, want %v", got, row.want)
			}
		})
	}
}

func TestVerdict_UsesRoundedValue(t *testing.T) {
	for name, row := range map[string]struct {
		value, limit float64
		want         string
	}{
		"below":                      {1.1, 1.25, "met"},
		"exactly":                    {1.25, 1.25, "met"},
		"above":                      {1.26, 1.25, "missed"},
		"above only before rounding": {1.002, 1, "met"},
		"above zero":                 {0.01, 0, "missed"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := (verdict{value: row.value, limit: row.limit}).status(); got != row.want {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
}
