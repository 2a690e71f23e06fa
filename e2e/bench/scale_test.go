//go:build linux

package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/e2e/lab"
)

func TestParseScaleFlags(t *testing.T) {
	for name, row := range map[string]struct {
		args       string
		want       map[string][]int
		wantOutput string
	}{
		"the defaults":          {args: "", want: map[string][]int{"pods": {1000, 10000}, "namespaces": {10, 100, 1000}, "peers": {2, 20}}},
		"quick, without a list": {args: "-quick -peers= -pods 7,5", want: map[string][]int{"pods": {5, 7}, "namespaces": {10}}},
		"no dimension":          {args: "-pods= -namespaces= -peers=", wantOutput: "nothing to measure"},
		"no number":             {args: "-peers two", wantOutput: "specify numbers"},
		"too many peers":        {args: "-peers 2,50", wantOutput: "at most 49"},
		"no pods to spread":     {args: "-spread 0", wantOutput: "at least 1"},
	} {
		t.Run(name, func(t *testing.T) {
			var output bytes.Buffer
			o, err := parseScaleFlags(strings.Fields(row.args), &output)
			if (err != nil) != (row.wantOutput != "") || !strings.Contains(output.String(), row.wantOutput) {
				t.Fatalf("error %v, output %q, want %q", err, output.String(), row.wantOutput)
			}
			if diff := cmp.Diff(row.want, o.sizes); err == nil && diff != "" {
				t.Errorf("sizes (-want +got):\n%s", diff)
			}
		})
	}
}

func TestPodsByCluster_SpreadsOverShards(t *testing.T) {
	home := &benchCluster{}
	first := &benchCluster{}
	second := &benchCluster{}
	b := &testbed{consumer: home, lab: &lab.Lab{}, shards: []shard{{provider: first, node: "a"}, {provider: second, node: "b"}}}
	for _, load := range []string{loadFloor, loadSpillway} {
		if got := b.podsByCluster(load, 5); got[home] != 5 || got[first] != 3 || got[second] != 2 {
			t.Errorf("%s: %d pods at home, and %d and %d in the peers, want 5, 3 and 2", load, got[home], got[first], got[second])
		}
	}
}

func TestMergeResults(t *testing.T) {
	small := point{Dimension: dimensionPods, Size: 10}
	large := point{Dimension: dimensionPods, Size: 100}
	failed := point{Dimension: dimensionPods, Size: 10, Error: "timeout"}
	got, err := mergeResults([]*result{{Spillway: "a", Points: []point{failed, large}}, {Spillway: "a", Points: []point{small}}})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]point{small, large}, got.Points); diff != "" {
		t.Errorf("points (-want +got):\n%s", diff)
	}
	if _, err := mergeResults([]*result{{Spillway: "a"}, {Spillway: "b"}}); err == nil {
		t.Error("results of two commits were merged")
	}
}

func TestRenderScale_Golden(t *testing.T) {
	stage := func(name string, pods int, seconds float64, watches map[string]int64) []sample {
		writes := map[string]int64{"create pods": int64(7 * pods), "create secrets": int64(pods), "deletecollection secrets": int64(pods / 100)}
		c := cost{writes, map[string]float64{roleLeader: seconds / 4, lab.APIServer: seconds}}
		floor := sample{Stage: name, Load: loadFloor, Pods: pods, ReadySeconds: seconds, Whole: &costs{}, PeakMiB: exampleMemory(30), Watches: &watchCounts{}}
		spillway := floor
		spillway.Load = loadSpillway
		spillway.ReadySeconds = 1.05 * seconds
		spillway.Whole = &costs{c, c}
		spillway.PeakMiB = exampleMemory(seconds)
		spillway.Watches = &watchCounts{Provider: watches}
		if name == stagePods {
			floor.GoneSeconds = seconds
			spillway.GoneSeconds = 1.2 * seconds
			spillway.SecretsGoneSeconds = 1.3 * seconds
		}

		return []sample{floor, spillway}
	}

	example := exampleResult()
	example.Points = []point{
		{Dimension: dimensionPods, Size: 1000, Samples: stage(stagePods, 1000, 40, map[string]int64{"pods": 1})},
		{Dimension: dimensionPods, Size: 10000, Samples: stage(stagePods, 10000, 360, map[string]int64{"pods": 1})},
		{Dimension: dimensionNamespaces, Size: 10, Samples: append(stage(stageEmpty, 0, 1, nil),
			stage(stageServices, 0, 2, map[string]int64{"services": 10, "secrets": 10})...)},
		{Dimension: dimensionPeers, Size: 2, Samples: stage(stagePods, 200, 8, map[string]int64{"pods": 2})},
		{Dimension: dimensionPeers, Size: 20, Samples: stage(stagePods, 200, 9, nil)[:1], Error: "pods, spillway: timeout\ndetails"},
	}
	checkGolden(t, "testdata/scale.txt", renderScale(example))
}
