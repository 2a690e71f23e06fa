//go:build linux

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// event is a line of `go tool test2json`.
type event struct {
	Action, Test, Output string
	Elapsed              float64 // seconds
	Key, Value           string  // of an attribute
}

// result is the result of a package.
type result struct {
	path          string
	log           string // path of the file with the full output
	took          time.Duration
	declared      time.Duration // the package's takes=
	cpuTime       time.Duration // CPU time, including child processes that the tests waited for
	machineCPU    time.Duration // CPU time of the whole machine while the package ran
	tests         []*testResult // in order of completion
	skips         []string      // the skipped tests and subtests, each with its reason
	err           error         // a failure outside of any test
	packageOutput string        // output outside of any test; set only on failure or if no test ran

	running map[string]*testResult
}

// testResult is the result of a top-level test.
type testResult struct {
	name         string
	action       string // pass, fail or skip
	took, waited time.Duration
	chunks       []outputChunk // output of the test and its subtests, except those that passed or were skipped
}

// outputChunk is one piece of output of a test or subtest.
type outputChunk struct{ name, text string }

// output returns the retained output of a failed test.
func (o *testResult) output() string {
	var b strings.Builder
	for _, p := range o.chunks {
		b.WriteString(p.text)
	}
	return b.String()
}

// lastMessage returns the last line that the test or subtest of this name logged.
func (o *testResult) lastMessage(name string) string {
	for _, p := range slices.Backward(o.chunks) {
		if line := strings.TrimSpace(p.text); p.name == name && line != "" && !strings.HasPrefix(line, "---") &&
			!strings.HasPrefix(line, "===") {
			return line
		}
	}
	return ""
}

// summary returns the first lines of the test's last few log messages.
func (o *testResult) summary() string {
	const (
		maxMessages = 6
		maxBytes    = 600
	)
	messages := regexp.MustCompile(`(?m)^    \w+\.go:\d+: .*(\n {8}.*){0,3}`).FindAllString(o.output(), -1)
	for i, message := range messages {
		messages[i] = message[:min(len(message), maxBytes)]
	}
	return strings.Join(append(messages[max(0, len(messages)-maxMessages):], ""), "\n")
}

// read consumes events until EOF and writes their output to log.
func (r *result) read(events io.Reader, log io.Writer) error {
	r.running = map[string]*testResult{}
	var outside strings.Builder
	for decoder := json.NewDecoder(events); ; {
		var e event
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return fmt.Errorf("read test output: %w", err)
		}
		if _, err := io.WriteString(log, e.Output); err != nil {
			return fmt.Errorf("write the log: %w", err)
		}
		if e.Test == "" {
			outside.WriteString(e.Output)
			continue
		}
		r.record(e)
	}

	for _, t := range r.running { // the process exited while these tests were running
		t.action = "fail"
		r.tests = append(r.tests, t)
	}

	if r.failed() || len(r.tests) == 0 {
		r.packageOutput = outside.String()
	}
	return nil
}

// record handles an event of a test. Events of subtests count toward the top-level test.
func (r *result) record(e event) {
	name, _, isSubtest := strings.Cut(e.Test, "/")
	t := r.running[name]
	if t == nil {
		t = &testResult{name: name}
		r.running[name] = t
	}

	switch e.Action {
	case "output":
		t.chunks = append(t.chunks, outputChunk{e.Test, e.Output})
	case "attr":
		if waited, err := time.ParseDuration(e.Value); err == nil && e.Key == framework.WaitedAttribute {
			t.waited += waited
		}
	case "pass", "fail", "skip":
		if e.Action == "skip" {
			r.skips = append(r.skips, e.Test+" was skipped: "+t.lastMessage(e.Test))
		}
		if e.Action != "fail" {
			t.chunks = slices.DeleteFunc(t.chunks, func(p outputChunk) bool { return p.name == e.Test })
		}
		if isSubtest {
			return
		}

		t.action = e.Action
		t.took = time.Duration(e.Elapsed * float64(time.Second))
		delete(r.running, name)
		r.tests = append(r.tests, t)
	}
}

// skipError returns an error if a test or subtest was skipped.
func (r *result) skipError() error {
	if len(r.skips) == 0 {
		return nil
	}
	return fmt.Errorf("no test may be skipped in this run:\n%s", strings.Join(r.skips, "\n"))
}

func (r *result) failed() bool {
	return r.err != nil || slices.ContainsFunc(r.tests, func(t *testResult) bool { return t.action == "fail" })
}

// slowest formats the n slowest tests across all packages.
func slowest(results []result, n int) []string {
	type row struct {
		path string
		*testResult
	}

	var all []row
	for _, r := range results {
		dir, _, _ := strings.Cut(r.path, " ") // strip the suffix that names a part
		for _, t := range r.tests {
			all = append(all, row{dir, t})
		}
	}

	slices.SortStableFunc(all, func(a, b row) int { return cmp.Compare(b.took, a.took) })
	var out []string
	for _, t := range all[:min(n, len(all))] {
		out = append(out, fmt.Sprintf("%6s, waiting for %6s  %s %s", round(t.took), round(min(t.waited, t.took)), t.path, t.name))
	}
	return out
}

func round(d time.Duration) time.Duration { return d.Round(time.Second) }
