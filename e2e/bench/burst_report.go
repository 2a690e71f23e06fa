//go:build linux

package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// burstResult holds the measurements of runBursts.
type burstResult struct {
	Pods         int                        `json:"pods"`
	ReadySeconds map[string]map[int]float64 `json:"readySeconds"` // by load and round
	// OtherCores is the highest number of cores that other programs used during one of those samples.
	OtherCores float64 `json:"otherCores"`
	// SecondWaveSeconds is the time until a pod was Ready that was created right after a wave of another policy.
	SecondWaveSeconds float64 `json:"secondWaveSeconds"`
	PlainPodSeconds   float64 `json:"plainPodSeconds"`
	JobSeconds        float64 `json:"jobSeconds"`
	PlainJobSeconds   float64 `json:"plainJobSeconds"`
	JobPodsInPeer     int     `json:"jobPodsInPeer"`
}

func (r *burstResult) ratio() float64 {
	return medianRatio(r.ReadySeconds[loadBurst], r.ReadySeconds[loadAlways])
}

func burstVerdicts(r *burstResult) []verdict {
	if r == nil {
		return nil
	}

	ratio := math.NaN()
	if r.Pods == targetPods {
		ratio = r.ratio()
	}

	return []verdict{
		{"1000 pods Ready after overflowing, against when: Always", ratio, 1.25, "%.2f ×"},
		{"one more pod after a wave, later than a plain pod", r.SecondWaveSeconds - r.PlainPodSeconds, 3, "%.2f s"},
		{"a Job that overflows, against a plain one", r.JobSeconds / r.PlainJobSeconds, 2, "%.2f ×"},
		{"pods of that Job that ran at home", float64(jobPods - r.JobPodsInPeer), jobPods / 2, "%.0f"},
	}
}

func burstTable(b *strings.Builder, r *burstResult) {
	if r == nil {
		return
	}
	ready := func(load string) summary { return summarize(slices.Collect(maps.Values(r.ReadySeconds[load]))) }
	writeTable(b, "Bursting with after: 0s",
		fmt.Sprintf("%d pods until Ready\t%s; with when: Always %s; %s", r.Pods, ready(loadBurst), ready(loadAlways), formatRatio(r.ratio())),
		fmt.Sprintf("one more pod after %d\t%.2f; plain %.2f", firstWavePods, r.SecondWaveSeconds, r.PlainPodSeconds),
		fmt.Sprintf("a Job of %d pods, %d at a time\t%.2f; plain %.2f; %d pods ran in the peer, and home fits %d at a time",
			jobPods, jobParallelism, r.JobSeconds, r.PlainJobSeconds, r.JobPodsInPeer, jobPodsAtHome))
}
