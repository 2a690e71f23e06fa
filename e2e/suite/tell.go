//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// teller writes the short story of a run: a line when a package begins and ends, and everything of a failure.
type teller struct {
	out   io.Writer
	began time.Time
}

func newTeller(out io.Writer) *teller { return &teller{out: out, began: time.Now()} }

func (t *teller) line(format string, args ...any) {
	fmt.Fprintf(t.out, "%5.0f s  %s\n", time.Since(t.began).Seconds(), fmt.Sprintf(format, args...))
}

// ended tells of a package: all that failed tests said, why tests were skipped.
func (t *teller) ended(r result) {
	for _, skip := range r.skips {
		t.line("%s: %s", r.path, skip)
	}
	if !r.failed() {
		t.line("%s: ok, %s, %d tests, %.1f cores busy", r.path, round(r.took), len(r.tests), r.busy.Seconds()/r.took.Seconds())
		return
	}
	t.line("%s: FAILED after %s", r.path, round(r.took))
	for _, test := range r.tests {
		if test.action == "fail" {
			fmt.Fprint(t.out, test.output())
		}
	}
	fmt.Fprint(t.out, r.said)
	if r.broken != nil {
		fmt.Fprintln(t.out, r.broken)
	}
	t.line("%s: everything that it said is in %s", r.path, r.log)
}

// failures repeats the gist of each, for who sees only the end of a run.
func (t *teller) failures(results []result) {
	for _, r := range results {
		if r.broken != nil {
			fmt.Fprintf(t.out, "%s failed: %v\n", r.path, r.broken)
		}
		for _, test := range r.tests {
			if test.action == "fail" {
				fmt.Fprintf(t.out, "%s failed, see %s\n%s", test.name, r.log, test.gist())
			}
		}
	}
}

// end sums up, and returns an error unless everything has run and passed.
func (t *teller) end(results []result, missed []string) error {
	count := map[string]int{}
	broken := 0
	for _, r := range results {
		for _, test := range r.tests {
			count[test.action]++
		}
		if r.broken != nil {
			broken++
		}
	}
	if len(results) > 0 {
		t.line("the slowest tests:\n%s", strings.Join(slowest(results, 10), "\n"))
	}
	t.failures(results)
	fmt.Fprintf(t.out, "%d passed, %d failed, %d skipped\n", count["pass"], count["fail"], count["skip"])
	switch {
	case len(results)+len(missed) == 0:
		return errors.New("no test has that name")
	case len(missed) > 0:
		return fmt.Errorf("stopped before the end; not reached: %s", strings.Join(missed, ", "))
	case count["fail"]+broken > 0:
		return errors.New("there are failures, see above")
	}
	return nil
}
