package main

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestParseNeeds(t *testing.T) {
	for text, want := range map[string]needs{
		"cores=0.7 memory=2GiB takes=4m":     {cores: 0.7, memory: 2 << 30, takes: 4 * time.Minute},
		"machine takes=90s only=TestA,TestB": {alone: true, memory: 256 << 20, takes: 90 * time.Second, only: []string{"TestA", "TestB"}},
		"precedence":                         {first: true, memory: 256 << 20, takes: time.Second},
		"core":                               {core: true, cores: 1, memory: 256 << 20, takes: time.Second},
		"pair=tunnel":                        {pair: true, tunnel: true, memory: 256 << 20, takes: time.Second},
	} {
		if got, err := parseNeeds(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{"cpus=1": "the words are", "memory=lots": "memory=lots", "pair=of socks": "without one", "takes=4": "takes=4", "machine pair": "of their own"} {
		if _, err := parseNeeds(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want a word about %q", text, err, want)
		}
	}
}

func TestNeedsOf_SaidInAnyFile(t *testing.T) {
	folder := t.TempDir()
	for name, text := range map[string]string{
		"a.go": "package x\n", "b.go": "// Package x.\n//\n//suite:needs cores=1\r\npackage x\n", "c.go": "//suite:needs machine\npackage x\n",
		"d.go": "//suite:needs machine only=TestA,TestC\npackage x\n", "e.go": "//suite:needs long machine only=TestB\npackage x\n",
		"f.go": "//suite:needs long machine\npackage x\n",
	} {
		if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if all, err := needsOf(folder, []string{"a.go", "b.go"}, false); err != nil || len(all) != 1 || all[0].cores != 1 {
		t.Errorf("got %+v, %v", all, err)
	}
	if _, err := needsOf(folder, []string{"a.go"}, false); err != errNoLab {
		t.Errorf("a package that says nothing: %v", err)
	}
	for want, files := range map[string][]string{"twice": {"b.go", "c.go"}, "only what a part": {"a.go", "d.go"}, "long form": {"f.go"}} {
		if _, err := needsOf(folder, files, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want a word about %q", files, err, want)
		}
	}
	for long, apart := range map[bool]int{false: 0, true: 1} {
		if all, err := needsOf(folder, []string{"b.go", "e.go"}, long); err != nil || len(all) != 1+apart || len(all[0].not) != apart {
			t.Errorf("long form %v: got %+v, %v; want %d tests apart from the others", long, all, err, apart)
		}
	}
	all, err := needsOf(folder, []string{"d.go", "b.go"}, false)
	if err != nil || len(all) != 2 {
		t.Fatalf("got %+v, %v", all, err)
	}
	for i, want := range []string{"^(TestB|TestBoth)$", "^(TestA)$"} { // there is no TestC
		p := testPackage{needs: all[i]}
		if p.tests, err = p.choose([]string{"TestA", "TestB", "TestBoth"}, ""); err != nil || p.pattern("") != want {
			t.Errorf("part %d runs %s, %v; want %s", i, p.pattern(""), err, want)
		}
	}
	p := testPackage{needs: all[0]}
	if p.tests, err = p.choose([]string{"TestA", "TestB", "TestBoth"}, "TestB$/One"); err != nil || p.pattern("TestB$/One") != "^(TestB)$/One" {
		t.Errorf("one part of a test: %s, %v", p.pattern("TestB$/One"), err)
	}
}

// TestNext follows the order in which packages begin on two cores, the first of which ends whenever none can begin.
func TestNext(t *testing.T) {
	pkg := func(path string, n needs) testPackage { return testPackage{path: path, needs: n} }
	waiting := []testPackage{
		pkg("small", needs{cores: 0.2, takes: time.Second}), pkg("timed", needs{alone: true, takes: time.Hour}),
		pkg("long", needs{cores: 1.2, takes: 4 * time.Minute}), pkg("greedy", needs{cores: 5, takes: 3 * time.Minute}),
		pkg("large", needs{cores: 0.1, memory: 9, takes: 2 * time.Minute}), pkg("wide", needs{cores: 0.1, memory: 9, takes: 2 * time.Minute}),
	}
	inOrder(waiting)
	var steps []string
	var running []testPackage
	for len(waiting) > 0 {
		i := next(waiting, needsOfAll(running), needs{cores: 2, memory: 10})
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
	want := []string{"long", "long large", "long large small", "small wide", "greedy", "timed"}
	if d := cmp.Diff(want, steps); d != "" {
		t.Errorf("what runs together (-want +got):\n%s", d)
	}
}

// TestNext_Pair: one package at a time has the clusters that are handed on, and they get their tunnel last.
func TestNext_Pair(t *testing.T) {
	joined, plain := testPackage{needs: needs{pair: true, tunnel: true}}, testPackage{needs: needs{pair: true}}
	room := needs{cores: 2}
	if i := next([]testPackage{joined, plain}, nil, room); i != 1 {
		t.Errorf("package %d begins, want the one without a tunnel", i)
	}
	if i := next([]testPackage{joined}, []needs{plain.needs}, room); i != -1 {
		t.Errorf("package %d begins while another has the clusters", i)
	}
	if i := next([]testPackage{joined}, nil, room); i != 0 {
		t.Errorf("got %d: the one with a tunnel never begins", i)
	}
}

// TestNext_Precedence: one package at a time has it, others run beside that one, and none takes the room that the next one waits for.
func TestNext_Precedence(t *testing.T) {
	timed, small := testPackage{needs: needs{first: true, cores: 1}}, testPackage{needs: needs{cores: 0.2}}
	for name, row := range map[string]struct {
		running needs
		want    int
	}{
		"beside a small one":             {small.needs, 0},
		"beside one with precedence":     {timed.needs, 1},
		"beside one that takes its room": {needs{cores: 1.5}, -1},
	} {
		if got := next([]testPackage{timed, small}, []needs{row.running}, needs{cores: 2}); got != row.want {
			t.Errorf("%s: package %d begins, want %d", name, got, row.want)
		}
	}
}

// TestNext_Core: packages that have a core run beside each other as far as there are free cores, and beside nobody else.
func TestNext_Core(t *testing.T) {
	own, small := needs{core: true, cores: 1}, needs{cores: 0.2}
	for name, row := range map[string]struct {
		waits, runs needs
		cores       float64
		begins      bool
	}{
		"beside one of its kind":            {own, own, 2, true},
		"while a program has a core":        {own, own, 1.5, false},
		"beside a small one":                {own, small, 8, false},
		"a small one beside it":             {small, own, 8, false},
		"beside one that needs the machine": {own, needs{alone: true}, 8, false},
	} {
		if got := next([]testPackage{{needs: row.waits}}, []needs{row.runs}, needs{cores: row.cores}) == 0; got != row.begins {
			t.Errorf("%s: it begins: %v, want %v", name, got, row.begins)
		}
	}
}

// TestLongFirst: a test that two lines name runs once, as the line about the long form says.
func TestLongFirst(t *testing.T) {
	long := needs{long: true, alone: true, only: []string{"TestB", "TestC"}}
	got := longFirst([]needs{{cores: 1}, {only: []string{"TestA", "TestB"}}, {core: true, only: []string{"TestC"}}, long})
	if want := []needs{{cores: 1}, {only: []string{"TestA"}}, long}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestInLongForm(t *testing.T) {
	got := inLongForm([]testPackage{{needs: needs{cores: 1}}, {needs: needs{alone: true}}})
	if len(got) != 2 || !got[0].alone || got[1].cores <= 1 {
		t.Errorf("got %+v, want first the one that runs alone, and more cores for the other", got)
	}
}

// TestShare_WithoutCgroups: a folder that merely can be written to gives none, and nothing is left in it.
func TestShare_WithoutCgroups(t *testing.T) {
	folder := t.TempDir()
	s := newShare(folder)
	if left, _ := os.ReadDir(folder); s != "" || s.environment() != nil || len(left) > 0 || s.give(1) != nil || s.remove() != nil {
		t.Errorf("got %q, and %v is left", s, left)
	}
}

func TestIdleTime(t *testing.T) {
	stat := filepath.Join(t.TempDir(), "stat")
	if err := os.WriteFile(stat, []byte("cpu  900 1 80 250 50 0 7 0 0 0\ncpu0 450 1 40 125 25 0 7 0 0 0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := idleTime(stat); err != nil || got != 3*time.Second {
		t.Errorf("got %s, %v, want 3 s", got, err)
	}
}

// said is what test2json prints of a package in which one test passes, one fails and one is cut off.
const said = `{"Action":"start"}
{"Action":"run","Test":"TestA"}
{"Action":"output","Test":"TestA","Output":"=== RUN   TestA\n"}
{"Action":"attr","Test":"TestA/part","Key":"waited","Value":"1.5s"}
{"Action":"attr","Test":"TestA","Key":"waited","Value":"500ms"}
{"Action":"pass","Test":"TestA/part","Elapsed":1.5}
{"Action":"pass","Test":"TestA","Elapsed":3}
{"Action":"output","Test":"TestB","Output":"    b_test.go:7: it is wrong\n"}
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
	if err := r.read(strings.NewReader(said), &log); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range r.tests {
		got = append(got, strings.TrimSpace(o.name+" "+o.action+" "+o.waited.String()+" "+strings.TrimSpace(o.output())))
	}
	want := []string{"TestA pass 2s", "TestB fail 0s b_test.go:7: it is wrong", "TestC skip 0s", "TestD fail 0s last words"}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("tests (-want +got):\n%s", d)
	}
	if !r.failed() || !strings.Contains(r.said, "panic: no") || !strings.Contains(log.String(), "=== RUN   TestA") {
		t.Errorf("failed %t, outside %q, log %q", r.failed(), r.said, log.String())
	}
	var out strings.Builder
	tell := newTeller(&out)
	tell.ended(r)
	err := tell.end([]result{r}, []string{"e2e/y"})
	for _, words := range []string{"TestC was skipped: c_test.go:7: needs root", "it is wrong", "panic: no", "1 passed, 2 failed, 1 skipped\n", "waiting for     2s  e2e/x TestA"} {
		if !strings.Contains(out.String(), words) {
			t.Errorf("it does not say %q:\n%s", words, out.String())
		}
	}
	if _, end, _ := strings.Cut(out.String(), "the slowest tests"); !strings.Contains(end, "b_test.go:7: it is wrong\nTestD failed") {
		t.Errorf("its end does not say what failed, and why:\n%s", end)
	}
	if err == nil || !strings.Contains(err.Error(), "not reached: e2e/y") {
		t.Errorf("got %v", err)
	}
}

// TestOne: tests run as `go test` runs them; programs that they start can be interrupted.
func TestOne(t *testing.T) {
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
	if err := r.buildTranslator(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := r.one(t.Context(), testPackage{path: "e2e/x", folder: t.TempDir(), binary: binary, tests: []string{"TestX"}}, nil)
	if len(got.tests) != 1 || got.tests[0].action != "fail" || got.broken != nil {
		t.Fatalf("got %+v", got)
	}
	own, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	ignored := regexp.MustCompile(`SigIgn:\s*\w+`).FindString(string(own))
	if said := got.tests[0].output(); !strings.Contains(said, ignored+" y -test.v=test2json") {
		t.Errorf("it says %q, want %q", said, ignored)
	}
}
