//go:build linux

package main

import (
	"encoding/json"
	"io"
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
	args := []string{"-rounds", "1", "-pairs", "2", "-other-pairs", "1", "-duration", "50ms", "-count", "20", "-peers", "20", "-idle", "1s", "-idle-peers", "5", "-json", jsonPath}
	if err := run(t.Context(), args, &out, io.Discard); err != nil {
		t.Fatal(err)
	}

	t.Log("\n" + out.String())
	for _, want := range []string{"20 peers", "5 idle peers", "pod to pod, against wireguard-go pod to pod", "offloads true", "timer slack 5ms"} {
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

	for _, c := range comparisons(options{pairs: 1, otherPairs: 1}) {
		rounds := got.Comparisons[c.subject.name]
		if compare(rounds, bitsPerSecond).count == 0 || compare(rounds, cpuPerGB).count == 0 {
			t.Errorf("no traffic passed for %s or its baseline", c.subject.name)
		}
		if c.latency && (compare(rounds, tcpMicros).count == 0 || compare(rounds, udpMicros).count == 0) {
			t.Errorf("no round trips for %s or its baseline", c.subject.name)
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

func TestParseFlags_RejectsInvalidValues(t *testing.T) {
	for _, args := range [][]string{{"-peers", "0"}, {"-peers", "251"}, {"-idle-peers", "300"}, {"-rounds", "-1"}, {"-pairs", "0"}, {"-duration", "0"}, {"more"}, {"-what"}} {
		if _, err := parseFlags(args, io.Discard); err == nil {
			t.Errorf("%v was accepted", args)
		}
	}
	o, err := parseFlags([]string{"-quick", "-rounds", "3"}, io.Discard)
	if err != nil || o.rounds != 3 || o.pairs != 6 {
		t.Errorf("error %v, options %+v", err, o)
	}
}

func TestCompare(t *testing.T) {
	for name, row := range map[string]struct {
		ratios [][]float64 // by round and pair
		want   string
	}{
		"no rounds":                             {nil, "–"},
		"one round has no interval":             {[][]float64{{1, 2, 30}}, "2.00 ×"},
		"pairs without the metric":              {[][]float64{{0, 0, 2}, {0}}, "2.00 ×"},
		"an outlier in a round is ignored":      {[][]float64{{0.9, 0.9, 5}, {0.1, 0.9, 0.9}}, "0.90 × (0.90–0.90)"},
		"rounds that differ widen the interval": {[][]float64{{0.9, 0.9}, {1, 1}, {1.1, 1.1}}, "1.00 × (0.78–1.28)"},
	} {
		t.Run(name, func(t *testing.T) {
			var rounds []round
			for _, ratios := range row.ratios {
				var r round
				for _, x := range ratios {
					r.Pairs = append(r.Pairs, pair{Subject: sample{CPUSecondsPerGB: 10 * x}, Baseline: sample{CPUSecondsPerGB: 10}})
				}
				rounds = append(rounds, r)
			}

			if got := compare(rounds, cpuPerGB).String(); got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}

func TestVerdict_Status(t *testing.T) {
	for _, row := range []struct {
		v    verdict
		want string
	}{
		{verdict{value: 0.896, bound: 0.9, isLowerBound: true}, "met"}, {verdict{value: 0.894, bound: 0.9, isLowerBound: true}, "missed"},
		{verdict{value: 1.004, bound: 1}, "met"}, {verdict{value: 1.006, bound: 1}, "missed"},
		{verdict{value: 0.96, low: 0.94, high: 0.98, bound: 0.97, isLowerBound: true}, "missed, within the noise"},
		{verdict{value: 0.99, low: 0.98, high: 1, bound: 0.97, isLowerBound: true}, "met"},
	} {
		t.Run(row.want, func(t *testing.T) {
			if got := row.v.status(); got != row.want {
				t.Errorf("%+v: %s, want %s", row.v, got, row.want)
			}
		})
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
