//go:build linux

package main

import (
	"io"
	"math"
	"strings"
	"testing"
)

func exampleBurst() *burstResult {
	return &burstResult{
		Pods: targetPods, ReadySeconds: map[string]map[int]float64{loadAlways: {1: 10, 2: 20}, loadBurst: {1: 13, 2: 26}},
		OtherCores: 0.4, SecondWaveSeconds: 0.7, PlainPodSeconds: 0.2, JobSeconds: 30, PlainJobSeconds: 24, JobPodsInPeer: 60,
	}
}

func TestRender_Burst(t *testing.T) {
	full := exampleResult()
	only := &result{Rounds: 2, Pods: []int{targetPods}, RoundTrips: []float64{0, 50}}
	for name, r := range map[string]*result{"all loads": full, "only bursts": only} {
		t.Run(name, func(t *testing.T) {
			r.Burst = exampleBurst()
			report := strings.Join(strings.Fields(render(r)), " ")
			for _, want := range []string{
				"against when: Always 1.30 × at most 1.25 × missed", "later than a plain pod 0.50 s at most 3.00 s met",
				"against a plain one 1.25 × at most 2.00 × met", "ran at home 140 at most 100 missed",
				"after 60 0.70; plain 0.20", "30.00; plain 24.00; 60 pods", "at most 0.4 cores",
			} {
				if !strings.Contains(report, want) {
					t.Errorf("%s: the report lacks %q:\n%s", name, want, render(r))
				}
			}

			if strings.Contains(report, "floor") != (r == full) {
				t.Errorf("%s: want the tables of the other loads only if they ran:\n%s", name, render(r))
			}
		})
	}
}

func TestBurstVerdicts_NeedTheTargetPods(t *testing.T) {
	r := exampleBurst()
	r.Pods = 100
	if !math.IsNaN(burstVerdicts(r)[0].value) {
		t.Error("the target for 1000 pods was judged by 100")
	}
}

func TestParseFlags_OnlyBursts(t *testing.T) {
	if o, err := parseFlags([]string{"-only-bursts"}, io.Discard); err != nil || !o.onlyBursts || o.maxPods() != targetPods {
		t.Errorf("options %+v, error %v", o, err)
	}
	for _, args := range []string{"-write-docs", "-consumer-context a -provider-context b -node n"} {
		if _, err := parseFlags(strings.Fields("-only-bursts "+args), io.Discard); err == nil {
			t.Errorf("-only-bursts is accepted with %s", args)
		}
	}
}
