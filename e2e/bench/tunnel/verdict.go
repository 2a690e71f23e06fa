//go:build linux

package main

import "math"

// verdict compares a measured value with its target.
type verdict struct {
	name         string
	value        float64 // NaN if not measured
	bound        float64
	isLowerBound bool
	format       string // for value and bound
}

// isMet compares at the printed precision: 0.8996 is printed as 0.90.
func (v verdict) isMet() bool {
	const precision = 100
	value, bound := math.Round(v.value*precision), math.Round(v.bound*precision)
	return v.isLowerBound && value >= bound || !v.isLowerBound && value <= bound
}

func (v verdict) status() string {
	if v.isMet() {
		return "met"
	}
	return "missed"
}

func (v verdict) comparison() string {
	if v.isLowerBound {
		return "at least"
	}
	return "at most"
}

func verdicts(r *result) []verdict {
	list := []verdict{
		{"pod to pod, against wireguard-go pod to pod", r.medianRatio(spillwayPods, barePods, bitsPerSecond), 0.90, true, "%.2f ×"},
		{"250 peers, against one", math.NaN(), 0.97, true, "%.2f ×"},
	}
	if r.Peers == 250 {
		list[1].value = r.medianRatio(manyPeers, spillwayPods, bitsPerSecond)
	}
	if r.Idle != nil && r.Idle.Peers == 100 {
		list = append(list,
			verdict{"100 idle peers, processor", r.Idle.CorePercent, 1, false, "%.2f %% of a core"},
			verdict{"100 idle peers, anonymous memory", r.Idle.AnonymousMiB, 60, false, "%.0f MiB"})
	}
	return list
}
