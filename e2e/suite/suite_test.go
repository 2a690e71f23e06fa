//go:build linux

package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestParseNeeds(t *testing.T) {
	for text, want := range map[string]requirements{
		"cores=0.7 memory=2GiB takes=4m": {tier: tierExtended, cores: 0.7, memory: 2 << 30, takes: 4 * time.Minute},
		"main name=ab takes=90s only=TestA,TestB": {tier: tierMain, part: "ab", memory: 256 << 20, takes: 90 * time.Second,
			only: []string{"TestA", "TestB"}},
		"presubmit only=TestA": {tier: tierPresubmit, part: "TestA", memory: 256 << 20, takes: time.Second, only: []string{"TestA"}},
		"pair=tunnel":          {tier: tierExtended, pair: true, tunnel: true, memory: 256 << 20, takes: time.Second},
	} {
		t.Run(text, func(t *testing.T) {
			if got, err := parseNeeds(text); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, %v, want %+v", text, got, err, want)
			}
		})
	}

	for text, want := range map[string]string{"cpus=1": "valid keys are", "memory=lots": "memory=lots",
		"pair=of socks": "for one without", "takes=4": "takes=4", "main pair": "real nodes",
		"only=TestA,TestB": "needs name=", "name=all": "has none"} {
		t.Run(text, func(t *testing.T) {
			if _, err := parseNeeds(text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want an error containing %q", text, err, want)
			}
		})
	}
}

func TestParseCPUTime(t *testing.T) {
	for name, tc := range map[string]struct {
		stat string
		want time.Duration
	}{
		"idle, iowait and steal do not count": {"cpu  100 200 300 9000 9000 400 500 9000 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n", 15 * time.Second},
		"truncated":                           {"cpu  100 200\n", 0},
		"unreadable":                          {"", 0},
	} {
		t.Run(name, func(t *testing.T) {
			if got := parseCPUTime(tc.stat); got != tc.want {
				t.Errorf("%s: got %s, want %s", name, got, tc.want)
			}
		})
	}
}

func TestScenarioTests(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"a_test.go": "//go:build linux\n\npackage x\n\n// TestA is not privileged.\nfunc TestA(t *testing.T) {}\n",
		"b_test.go": "//go:build linux && privileged\n\npackage x\n\nfunc TestMain(m *testing.M) {}\nfunc TestB(t *testing.T) {}\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for path, want := range map[string][]string{"tunnel": {"TestB"}, "e2e/joined": {"TestA", "TestB"}} {
		t.Run(path, func(t *testing.T) {
			if got, err := scenarioTests(path, dir, []string{"a_test.go", "b_test.go"}); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: got %v, %v; want %v", path, got, err, want)
			}
		})
	}
}

func TestReadRequirements_FromAnyFile(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"a.go": "package x\n", "b.go": "// Package x.\n//\n//suite:needs cores=1\r\npackage x\n", "c.go": "//suite:needs main\npackage x\n",
		"d.go": "//suite:needs main name=ac only=TestA,TestC\npackage x\n", "e.go": "//suite:needs only=TestA\npackage x\n",
		"f.go": "//suite:needs name=ac only=TestD\npackage x\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if all, err := readRequirements(dir, []string{"a.go", "b.go"}); err != nil || len(all) != 1 || all[0].cores != 1 {
		t.Errorf("got %+v, %v", all, err)
	}
	if _, err := readRequirements(dir, []string{"a.go"}); err != errNoRequirements {
		t.Errorf("a package without requirements: %v", err)
	}

	for want, files := range map[string][]string{"twice": {"b.go", "c.go"}, "only some tests": {"a.go", "d.go"},
		"two lines list TestA": {"b.go", "d.go", "e.go"}, "two lines have name=ac": {"b.go", "d.go", "f.go"}} {
		t.Run(want, func(t *testing.T) {
			if _, err := readRequirements(dir, files); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v: got %v, want an error containing %q", files, err, want)
			}
		})
	}

	all, err := readRequirements(dir, []string{"d.go", "b.go"})
	if err != nil || len(all) != 2 {
		t.Fatalf("got %+v, %v", all, err)
	}

	for i, want := range []string{"^(TestB|TestBoth)$", "^(TestA)$"} { // there is no TestC
		p := testPackage{requirements: all[i]}
		if p.tests, err = p.selectTests([]string{"TestA", "TestB", "TestBoth"}, ""); err != nil || p.pattern("") != want {
			t.Errorf("part %d runs %s, %v; want %s", i, p.pattern(""), err, want)
		}
	}

	p := testPackage{requirements: all[0]}
	if p.tests, err = p.selectTests([]string{"TestA", "TestB", "TestBoth"}, "TestB$/One"); err != nil ||
		p.pattern("TestB$/One") != "^(TestB)$/One" {
		t.Errorf("one part of a test: %s, %v", p.pattern("TestB$/One"), err)
	}
}

func TestPlan(t *testing.T) {
	packages := []testPackage{{path: "a", requirements: requirements{tier: tierExtended, cores: 1}},
		{path: "b", requirements: requirements{tier: tierMain}}, {path: "c", requirements: requirements{tier: tierPresubmit, pair: true}}}
	for tier, want := range map[string]string{tierMain: "b", tierPresubmit: "c", tierExtended: "a", tierE2E: "ca", tierAll: "cab"} {
		t.Run(tier, func(t *testing.T) {
			got := ""
			for _, p := range plan(packages, tier, false) {
				got += p.path
			}
			if got != want {
				t.Errorf("tier %s runs %q, want %q", tier, got, want)
			}
		})
	}

	if longOnly := []testPackage{{requirements: requirements{long: true}}}; len(plan(longOnly, tierAll, false)) != 0 ||
		len(plan(longOnly, tierAll, true)) != 1 {
		t.Error("a part that says long must run in the long form, and only there")
	}
	if got := plan(packages[:1], tierAll, true); got[0].cores <= 1 {
		t.Errorf("the long form gets %g cores, want more than the short form", got[0].cores)
	}
}

// TestSkipError checks that -strict also finds a skipped subtest of a passing test.
func TestSkipError(t *testing.T) {
	const passes = `{"Action":"pass","Test":"TestA"}`
	const skips = `{"Action":"output","Test":"TestA/B","Output":"    a_test.go:7: needs root\n"}
{"Action":"output","Test":"TestA/C","Output":"    a_test.go:9: something else\n"}
{"Action":"skip","Test":"TestA/B"}`
	var clean, skipped result
	if err := errors.Join(clean.read(strings.NewReader(passes), io.Discard),
		skipped.read(strings.NewReader(skips+passes), io.Discard)); err != nil {
		t.Fatal(err)
	}
	if err := clean.skipError(); err != nil {
		t.Errorf("without a skip: %v", err)
	}

	if err := skipped.skipError(); err == nil || !strings.Contains(err.Error(), "TestA/B was skipped: a_test.go:7: needs root") {
		t.Errorf("got %v, want the subtest and its reason", err)
	}
}

// TestNextRunnable checks the start order on two cores. Whenever no package can start, the oldest running one finishes.
func TestNextRunnable(t *testing.T) {
	pkg := func(path string, n requirements) testPackage { return testPackage{path: path, requirements: n} }
	waiting := []testPackage{
		pkg("small", requirements{cores: 0.2, takes: time.Second}),
		pkg("long", requirements{cores: 1.2, takes: 4 * time.Minute}), pkg("greedy", requirements{cores: 5, takes: 3 * time.Minute}),
		pkg("large", requirements{cores: 0.1, memory: 9, takes: 2 * time.Minute}),
		pkg("wide", requirements{cores: 0.1, memory: 9, takes: 2 * time.Minute}),
	}

	waiting = plan(waiting, tierAll, false)
	var steps []string
	var running []testPackage
	for len(waiting) > 0 {
		i := nextRunnable(waiting, requirementsOf(running), requirements{cores: 2, memory: 10})
		if i < 0 {
			running = running[1:]
			continue
		}

		running = append(running, waiting[i])
		names := ""
		for _, p := range running {
			names += " " + p.path
		}

		steps = append(steps, strings.TrimSpace(names))
		waiting = append(waiting[:i:i], waiting[i+1:]...)
	}

	want := []string{"long", "long large", "long large small", "small wide", "greedy"}
	if d := cmp.Diff(want, steps); d != "" {
		t.Errorf("concurrent packages (-want +got):\n%s", d)
	}
}

// TestNextRunnable_Pair checks that one package at a time uses the shared pair, and that those with a tunnel go last.
func TestNextRunnable_Pair(t *testing.T) {
	joined := testPackage{requirements: requirements{pair: true, tunnel: true}}
	plain := testPackage{requirements: requirements{pair: true}}
	capacity := requirements{cores: 2}
	if i := nextRunnable([]testPackage{joined, plain}, nil, capacity); i != 1 {
		t.Errorf("package %d begins, want the one without a tunnel", i)
	}
	if i := nextRunnable([]testPackage{joined}, []requirements{plain.requirements}, capacity); i != -1 {
		t.Errorf("package %d begins while another has the clusters", i)
	}
	if i := nextRunnable([]testPackage{joined}, nil, capacity); i != 0 {
		t.Errorf("got %d: the one with a tunnel never begins", i)
	}
}

// sampleEvents is test2json output for four tests: one passes, one fails, one is skipped and one is interrupted.
const sampleEvents = `{"Action":"start"}
{"Action":"run","Test":"TestA"}
{"Action":"output","Test":"TestA","Output":"=== RUN   TestA\n"}
{"Action":"attr","Test":"TestA/part","Key":"waited","Value":"1.5s"}
{"Action":"attr","Test":"TestA","Key":"waited","Value":"500ms"}
{"Action":"pass","Test":"TestA/part","Elapsed":1.5}
{"Action":"pass","Test":"TestA","Elapsed":3}
{"Action":"output","Test":"TestB","Output":"    b_test.go:7: it is wrong\n"}
{"Action":"output","Test":"TestB","Output":"        because\n"}
{"Action":"fail","Test":"TestB","Elapsed":0.1}
{"Action":"output","Test":"TestC","Output":"    c_test.go:7: needs root\n"}
{"Action":"output","Test":"TestC","Output":"--- SKIP: TestC (0.00s)\n"}
{"Action":"skip","Test":"TestC","Elapsed":0}
{"Action":"run","Test":"TestD"}
{"Action":"output","Test":"TestD","Output":"last words\n"}
{"Action":"output","Output":"panic: no\n"}
{"Action":"fail","Elapsed":4}
`

func TestRead(t *testing.T) {
	r := result{path: "e2e/x"}
	var log strings.Builder
	if err := r.read(strings.NewReader(sampleEvents), &log); err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, o := range r.tests {
		got = append(got, strings.TrimSpace(o.name+" "+o.action+" "+o.waited.String()+" "+strings.TrimSpace(o.output())))
	}

	want := []string{"TestA pass 2s", "TestB fail 0s b_test.go:7: it is wrong\n        because", "TestC skip 0s", "TestD fail 0s last words"}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("tests (-want +got):\n%s", d)
	}
	if !r.failed() || !strings.Contains(r.packageOutput, "panic: no") || !strings.Contains(log.String(), "=== RUN   TestA") {
		t.Errorf("failed %t, outside %q, log %q", r.failed(), r.packageOutput, log.String())
	}

	var out strings.Builder
	rep := newReporter(&out)
	rep.packageDone(r)
	err := rep.summarize([]result{r}, []string{"e2e/y"})

	for _, want := range []string{"TestC was skipped: c_test.go:7: needs root", "it is wrong", "panic: no",
		"1 passed, 2 failed, 1 skipped\n", "waiting for     2s  e2e/x TestA"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("output lacks %q:\n%s", want, out.String())
		}
	}

	if _, end, _ := strings.Cut(out.String(), "the slowest tests"); !strings.Contains(end, "b_test.go:7: it is wrong\n        because\nTestD failed") {
		t.Errorf("the summary lacks the failed tests and their reasons:\n%s", end)
	}
	if err == nil || !strings.Contains(err.Error(), "not reached: e2e/y") {
		t.Errorf("got %v", err)
	}
}

// TestRunTests checks that tests run as under `go test`, and that their child processes do not ignore SIGINT.
func TestRunTests(t *testing.T) {
	const script = `#!/bin/sh
echo "=== RUN   TestX"
echo "    x_test.go:1: $(grep SigIgn /proc/self/status) $SPILLWAY_X $1"
echo "--- FAIL: TestX (0.00s)"
echo FAIL
exit 1
`

	binary := filepath.Join(t.TempDir(), "x.test")
	if err := os.WriteFile(binary, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}

	r := &runner{options: options{logs: t.TempDir(), timeout: time.Minute}, work: t.TempDir(), environment: []string{"SPILLWAY_X=y"}}
	if err := r.buildTest2JSON(t.Context()); err != nil {
		t.Fatal(err)
	}

	got := r.runTests(t.Context(), testPackage{path: "e2e/x", dir: t.TempDir(), binary: binary, tests: []string{"TestX"}}, nil)
	if len(got.tests) != 1 || got.tests[0].action != "fail" || got.err != nil {
		t.Fatalf("got %+v", got)
	}

	own, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}

	ignored := regexp.MustCompile(`SigIgn:\s*\w+`).FindString(string(own))
	if said := got.tests[0].output(); !strings.Contains(said, ignored+" y -test.v=test2json") {
		t.Errorf("got %q, want %q", said, ignored)
	}
}
