//go:build linux

package main

import (
	"math"
	"slices"
	"strings"
)

// verdict compares a measured value with its target.
type verdict struct {
	name   string
	value  float64 // NaN if not measured
	limit  float64
	format string // for value and limit
}

func (v verdict) isMet() bool {
	// Compare at the printed precision: 1.001 writes per pod are printed as 1.00.
	const precision = 100
	return math.Round(v.value*precision) <= v.limit*precision
}

func (v verdict) status() string {
	if v.isMet() {
		return "met"
	}
	return "missed"
}

// targetPods is the pod count that the targets are defined for.
const targetPods = 1000

// maxFloorRatio is the target for the time of offloaded pods against the floor.
const maxFloorRatio = 1.25

// verdicts evaluates all targets. Targets for 1000 pods are never judged by samples of another pod count.
func verdicts(r *result) []verdict {
	n := targetPods
	compare := func(load string, rttMs float64, baseline string, metric func(sample) float64) float64 {
		return medianRatio(r.byRound(load, n, rttMs, metric), r.byRound(baseline, n, 0, metric))
	}
	list := []verdict{
		{"1000 pods Ready, against the floor", compare(loadSpillway, 0, loadFloor, readySeconds), maxFloorRatio, "%.2f ×"},
		{"1000 pods deleted, against the floor", compare(loadSpillway, 0, loadFloor, goneSeconds), maxFloorRatio, "%.2f ×"},
		{"1000 pods Ready with 50 ms of round trip, against none", compare(loadSpillway, 50, loadSpillway, readySeconds), 1.2, "%.2f ×"},
		{"1000 pods Ready with 200 ms of round trip, against none", compare(loadSpillway, 200, loadSpillway, readySeconds), 1.6, "%.2f ×"},
	}
	return slices.Concat(overheadVerdicts(r.Overhead), list, burstVerdicts(r.Burst), writeVerdicts(r.Own), costVerdicts(r, n))
}

func writeVerdicts(own *spillwaydWrites) []verdict {
	perPod := func(pick func(*spillwaydWrites) map[string]int64, names ...string) float64 {
		if own == nil {
			return math.NaN()
		}
		var n int64
		for _, name := range names {
			n += countAttempts(pick(own), name)
		}
		return float64(n) / float64(own.Pods)
	}

	consumer := func(o *spillwaydWrites) map[string]int64 { return o.Consumer }
	provider := func(o *spillwaydWrites) map[string]int64 { return o.Provider }
	return []verdict{
		{"writes to the provider, pod creates per pod", perPod(provider, "create pods"), 1, "%.2f"},
		{"writes to the provider, pod deletes per pod", perPod(provider, "delete pods"), 1, "%.2f"},
		{"writes to the provider, Secret creates per pod", perPod(provider, "create secrets"), 1, "%.2f"},
		{"writes to the provider, Secret deletes per pod", perPod(provider, "delete secrets", "deletecollection secrets"), 1, "%.2f"},
		{"writes at home, TokenRequests per pod", perPod(consumer, "create serviceaccounts/token"), 1, "%.2f"},
		{"writes at home, status patches per pod", perPod(consumer, "patch pods/status"), 2, "%.2f"},
		{"writes at home, deletes per pod", perPod(consumer, "delete pods"), 1, "%.2f"},
		{"writes to pods beyond these, per pod", perPod(consumer, otherPodWrites()...) + perPod(provider, append(otherPodWrites(), "patch pods/status")...), 0, "%.2f"},
		{"Events for success, per pod", perPod(consumer, eventWrites()...) + perPod(provider, eventWrites()...), 0, "%.2f"},
	}
}

// countAttempts returns the number of writes with the given name, including failed ones.
func countAttempts(writes map[string]int64, name string) int64 {
	var n int64
	for key, count := range writes {
		if key == name || strings.HasPrefix(key, name+" (") {
			n += count
		}
	}
	return n
}

func otherPodWrites() []string {
	return []string{"patch pods", "update pods", "apply pods", "update pods/status", "apply pods/status", "deletecollection pods"}
}

func eventWrites() []string { return []string{"create events", "patch events"} }

func costVerdicts(r *result, n int) []verdict {
	leaderCPU := func(pick func(sample) *cost) float64 {
		if r.Outside {
			return math.NaN()
		}
		s := r.summarizeRounds(loadSpillway, n, 0, cpuSeconds(pick, roleLeader))
		if s.n == 0 {
			return math.NaN()
		}
		return s.median
	}

	peak := math.NaN()
	if r.PeakWorkingSetMiB != nil && len(r.Pods) > 0 && r.Pods[len(r.Pods)-1] >= n {
		peak = max(r.PeakWorkingSetMiB.Consumer[roleLeader], r.PeakWorkingSetMiB.Provider[roleLeader])
	}

	return []verdict{
		{"CPU of the consumer's leader, start of 1000", leaderCPU(consumerStartCost), 3, "%.2f s"},
		{"CPU of the consumer's leader, start and delete", leaderCPU(consumerTotalCost), 3, "%.2f s"},
		{"CPU of the provider's leader, start and delete", leaderCPU(providerTotalCost), 3, "%.2f s"},
		{"working set of the larger leader, peak of all rounds", peak, 100, "%.0f MiB"},
	}
}

func consumerStartCost(s sample) *cost { return &s.Start.Consumer }
func providerStartCost(s sample) *cost { return &s.Start.Provider }
func consumerTotalCost(s sample) *cost { return &s.Whole.Consumer }
func providerTotalCost(s sample) *cost { return &s.Whole.Provider }
