//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// reporter prints the progress of a run: a line when a package starts or finishes, and the full output of failures.
type reporter struct {
	out   io.Writer
	start time.Time
}

func newReporter(out io.Writer) *reporter { return &reporter{out: out, start: time.Now()} }

func (t *reporter) logf(format string, args ...any) {
	fmt.Fprintf(t.out, "%5.0f s  %s\n", time.Since(t.start).Seconds(), fmt.Sprintf(format, args...))
}

// packageDone reports the result of a package, including skip reasons and the output of failed tests.
func (t *reporter) packageDone(r result) {
	for _, skip := range r.skips {
		t.logf("%s: %s", r.path, skip)
	}

	if !r.failed() {
		t.logf("%s: ok, %s (expected %s), %d tests, %.1f cores busy without real nodes, %.1f on the whole machine", r.path,
			round(r.took), round(r.declared), len(r.tests), r.cpuTime.Seconds()/r.took.Seconds(), r.machineCPU.Seconds()/r.took.Seconds())
		return
	}

	t.logf("%s: FAILED after %s", r.path, round(r.took))
	for _, test := range r.tests {
		if test.action == "fail" {
			fmt.Fprint(t.out, test.output())
		}
	}

	fmt.Fprint(t.out, r.packageOutput)
	if r.err != nil {
		fmt.Fprintln(t.out, r.err)
	}
	t.logf("%s: full output is in %s", r.path, r.log)
}

// printFailures repeats a summary of each failure, so that it is visible at the end of the output.
func (t *reporter) printFailures(results []result) {
	for _, r := range results {
		if r.err != nil {
			fmt.Fprintf(t.out, "%s failed: %v\n", r.path, r.err)
		}
		for _, test := range r.tests {
			if test.action == "fail" {
				fmt.Fprintf(t.out, "%s failed, see %s\n%s", test.name, r.log, test.summary())
			}
		}
	}
}

// summarize prints the totals, and returns an error if a package did not finish or failed.
func (t *reporter) summarize(results []result, missed []string) error {
	count := map[string]int{}
	packageErrors := 0
	for _, r := range results {
		for _, test := range r.tests {
			count[test.action]++
		}
		if r.err != nil {
			packageErrors++
		}
	}

	if len(results) > 0 {
		t.logf("the slowest tests:\n%s", strings.Join(slowest(results, 10), "\n"))
	}

	t.printFailures(results)
	fmt.Fprintf(t.out, "%d passed, %d failed, %d skipped\n", count["pass"], count["fail"], count["skip"])
	switch {
	case len(results)+len(missed) == 0:
		return errors.New("no test matches the pattern")
	case len(missed) > 0:
		return fmt.Errorf("stopped before the end; not reached: %s", strings.Join(missed, ", "))
	case count["fail"]+packageErrors > 0:
		return errors.New("there are failures, see above")
	}

	return nil
}
