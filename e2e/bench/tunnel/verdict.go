//go:build linux

package main

import "math"

// verdict compares a measured value with its target.
type verdict struct {
	name         string
	value        float64 // NaN if not measured
	bound        float64
	isLowerBound bool
	format       string  // for value and bound
	low, high    float64 // the confidence interval of value, if it has one
}

// isMet compares at the printed precision: 0.8996 is printed as 0.90.
func (v verdict) isMet() bool {
	const precision = 100
	value := math.Round(v.value * precision)
	bound := math.Round(v.bound * precision)
	return (v.isLowerBound && value >= bound) || (!v.isLowerBound && value <= bound)
}

func (v verdict) status() string {
	status := "missed"
	if v.isMet() {
		status = "met"
	}
	if v.low < v.bound && v.bound < v.high {
		status += ", within the noise"
	}
	return status
}

func (v verdict) comparison() string {
	if v.isLowerBound {
		return "at least"
	}
	return "at most"
}

func verdicts(r *result) []verdict {
	throughput := func(name, subject string) verdict {
		x := compare(r.Comparisons[subject], bitsPerSecond)
		return verdict{name: name, value: x.value, low: x.low, high: x.high, bound: 0.97, isLowerBound: true, format: "%.2f ×"}
	}
	list := []verdict{throughput("pod to pod, against wireguard-go pod to pod", spillwayPods)}
	if r.Peers == 250 {
		list = append(list, throughput("250 peers, against one", manyPeers))
	}
	if r.Idle != nil && r.Idle.Peers == 100 {
		list = append(list,
			verdict{name: "100 idle peers, processor", value: r.Idle.CorePercent, bound: 1, format: "%.2f %% of a core"},
			verdict{name: "100 idle peers, anonymous memory", value: r.Idle.AnonymousMiB, bound: 60, format: "%.0f MiB"})
	}

	return list
}
