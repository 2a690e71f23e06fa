//go:build linux

package main

import (
	"encoding/json"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	if os.Getenv(childEnvVar) != "" {
		os.Exit(childMain())
	}
	os.Exit(m.Run())
}

// TestRun_MeasuresEverything runs the benchmark briefly. It checks that traffic passes, not how fast.
func TestRun_MeasuresEverything(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: network namespaces")
	}
	var out strings.Builder
	jsonPath := filepath.Join(t.TempDir(), "figures.json")
	args := []string{"-rounds", "1", "-duration", "100ms", "-count", "20", "-peers", "20", "-idle", "1s", "-idle-peers", "5", "-json", jsonPath}
	if err := run(t.Context(), args, &out, io.Discard); err != nil {
		t.Fatal(err)
	}
	t.Log("\n" + out.String())
	for _, want := range append([]string{"Against each other", "5 idle peers", "pod to pod, against wireguard-go pod to pod"}, scenarioTitles(20)...) {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in the table", want)
		}
	}
	data, err := os.ReadFile(jsonPath)
	if err != nil {
		t.Fatal(err)
	}
	var got result
	if err := json.Unmarshal(data, &got); err != nil {
		t.Fatal(err)
	}
	for _, w := range scenarios() {
		if got.summarizeRounds(w.name, bitsPerSecond).max <= 0 || got.summarizeRounds(w.name, tcpMicros).max <= 0 || got.summarizeRounds(w.name, udpMicros).max <= 0 {
			t.Errorf("no traffic passed for %s", w.name)
		}
	}
}

// wireguard-go logs to stdout, here that its configuration has no valid endpoint.
func TestCall_IgnoresWhatTheChildLogs(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: network namespaces")
	}
	c, err := startChild(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.stop()
	if _, err := c.call(request{Bare: &bareDevice{MTU: innerMTU}}); err == nil || !strings.HasPrefix(err.Error(), "configure wireguard-go") {
		t.Errorf("error %v, want the child's own", err)
	}
	if _, err := c.call(request{}); err != nil {
		t.Errorf("next request: %v", err)
	}
}

func scenarioTitles(peers int) []string {
	r := &result{Peers: peers}
	var out []string
	for _, w := range scenarios() {
		out = append(out, r.title(w.name))
	}
	return out
}

func TestParseFlags_RejectsInvalidValues(t *testing.T) {
	for _, args := range [][]string{{"-peers", "0"}, {"-peers", "251"}, {"-idle-peers", "300"}, {"-rounds", "-1"}, {"more"}, {"-what"}} {
		if _, err := parseFlags(args, io.Discard); err == nil {
			t.Errorf("%v was accepted", args)
		}
	}
	o, err := parseFlags([]string{"-quick", "-rounds", "2"}, io.Discard)
	if err != nil || o.rounds != 2 || o.duration.Seconds() != 2 {
		t.Errorf("error %v, options %+v", err, o)
	}
}

func TestRatio_IsTheMedianOfRounds(t *testing.T) {
	r := &result{}
	for round, up := range []float64{1, 2, 30} {
		baseline := sample{Way: barePods, Round: round}
		baseline.UpBitsPerSecond = 10
		measured := sample{Way: spillwayPods, Round: round}
		measured.UpBitsPerSecond = 10 * up
		r.Samples = append(r.Samples, baseline, measured)
	}
	if got := r.medianRatio(spillwayPods, barePods, bitsPerSecond); got != 2 {
		t.Errorf("ratio %v, want 2", got)
	}
	if got := r.medianRatio(spillwayPods, fromNode, bitsPerSecond); !math.IsNaN(got) {
		t.Errorf("ratio %v without the other, want none", got)
	}
}

func TestVerdict_UsesRoundedValue(t *testing.T) {
	for _, row := range []struct {
		v    verdict
		want string
	}{
		{verdict{value: 0.896, bound: 0.9, isLowerBound: true}, "met"}, {verdict{value: 0.894, bound: 0.9, isLowerBound: true}, "missed"},
		{verdict{value: 1.004, bound: 1}, "met"}, {verdict{value: 1.006, bound: 1}, "missed"},
	} {
		if got := row.v.status(); got != row.want {
			t.Errorf("%+v: %s, want %s", row.v, got, row.want)
		}
	}
}

func TestReplaceBlock(t *testing.T) {
	got, err := replaceBlock([]byte("a\n"+docsBegin+"\nold\n"+docsEnd+"\nb\n"), "new\n")
	if want := "a\n" + docsBegin + "\n```\nnew\n```\n" + docsEnd + "\nb\n"; err != nil || string(got) != want {
		t.Errorf("error %v, page %q, want %q", err, got, want)
	}
	if _, err := replaceBlock([]byte("no marks"), ""); err == nil {
		t.Error("no error without markers")
	}
}
