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

// result is what has become of a package.
type result struct {
	path   string
	log    string // file with everything that it said
	took   time.Duration
	busy   time.Duration // of processors, with all that the tests started and waited for
	tests  []*outcome    // in the order of their ends
	skips  []string      // the skipped tests and subtests, each with its reason
	broken error         // the tests did not run as they should
	said   string        // outside of tests, when something failed

	open map[string]*outcome
}

// outcome is what has become of a test.
type outcome struct {
	name         string
	action       string // pass, fail or skip
	took, waited time.Duration
	said         []part // what it and its parts said, but for those that passed
}

// part is what a test or a part of it said, in one go.
type part struct{ name, text string }

// output is all that is left to say of a test that failed.
func (o *outcome) output() string {
	var b strings.Builder
	for _, p := range o.said {
		b.WriteString(p.text)
	}
	return b.String()
}

// lastMessage returns the last line that the test or subtest of this name logged.
func (o *outcome) lastMessage(name string) string {
	for _, p := range slices.Backward(o.said) {
		if line := strings.TrimSpace(p.text); p.name == name && line != "" && !strings.HasPrefix(line, "---") && !strings.HasPrefix(line, "===") {
			return line
		}
	}
	return ""
}

// gist is how its last messages begin.
func (o *outcome) gist() string {
	const most = 6
	messages := regexp.MustCompile(`(?m)^    \w+\.go:\d+: .{0,400}`).FindAllString(o.output(), -1)
	return strings.Join(append(messages[max(0, len(messages)-most):], ""), "\n")
}

// read takes in the events until they end, and writes what was said to log.
func (r *result) read(events io.Reader, log io.Writer) error {
	r.open = map[string]*outcome{}
	var outside strings.Builder
	for decoder := json.NewDecoder(events); ; {
		var e event
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return fmt.Errorf("read what the tests say: %w", err)
		}
		if _, err := io.WriteString(log, e.Output); err != nil {
			return fmt.Errorf("write the log: %w", err)
		}
		if e.Test == "" {
			outside.WriteString(e.Output)
			continue
		}
		r.note(e)
	}
	for _, t := range r.open { // the process has ended in the middle
		t.action = "fail"
		r.tests = append(r.tests, t)
	}
	if r.failed() || len(r.tests) == 0 {
		r.said = outside.String()
	}
	return nil
}

// note takes in an event of a test, or of a part of one, which counts to its test.
func (r *result) note(e event) {
	name, _, isPart := strings.Cut(e.Test, "/")
	t := r.open[name]
	if t == nil {
		t = &outcome{name: name}
		r.open[name] = t
	}
	switch e.Action {
	case "output":
		t.said = append(t.said, part{e.Test, e.Output})
	case "attr":
		if waited, err := time.ParseDuration(e.Value); err == nil && e.Key == framework.WaitedAttribute {
			t.waited += waited
		}
	case "pass", "fail", "skip":
		if e.Action == "skip" {
			r.skips = append(r.skips, e.Test+" was skipped: "+t.lastMessage(e.Test))
		}
		if e.Action != "fail" {
			t.said = slices.DeleteFunc(t.said, func(p part) bool { return p.name == e.Test })
		}
		if isPart {
			return
		}
		t.action, t.took = e.Action, time.Duration(e.Elapsed*float64(time.Second))
		delete(r.open, name)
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
	return r.broken != nil || slices.ContainsFunc(r.tests, func(t *outcome) bool { return t.action == "fail" })
}

// slowest are the n tests that took longest, of all packages.
func slowest(results []result, n int) []string {
	type row struct {
		path string
		*outcome
	}
	var all []row
	for _, r := range results {
		folder, _, _ := strings.Cut(r.path, " ") // the names of a part follow
		for _, t := range r.tests {
			all = append(all, row{folder, t})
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
