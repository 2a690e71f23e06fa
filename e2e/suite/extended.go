//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

const extendedUsage = `Runs a piece of the extended tier: the parts that passed longest ago, until the time is up. Run it again to continue.
Each pass goes into ` + recordPath + `, which you commit. A pass is current until any other file changes.

  go run ./e2e/suite extended [flags]

Examples:
  go run ./e2e/suite extended -status
  go run ./e2e/suite extended -parts '^long e2e/transfers' -piece 2h

Flags:`

// extendedRun is one invocation of `suite extended`.
type extendedRun struct {
	piece         time.Duration
	pattern       *regexp.Regexp
	status, check bool

	checkout checkout
	commit   string // the commit that was checked out when the run started
	dirty    bool
	passes   record
	capacity requirements
	reporter *reporter
}

func parseExtendedFlags(args []string, out io.Writer) (*extendedRun, error) {
	e := &extendedRun{reporter: newReporter(out)}
	flags := flag.NewFlagSet("suite extended", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.DurationVar(&e.piece, "piece", 30*time.Minute, "start no further part that is expected to end after this time")
	parts := flags.String("parts", "", "consider only the parts whose names match this `pattern`")
	flags.BoolVar(&e.status, "status", false, "run nothing, and print the stalest parts")
	flags.BoolVar(&e.check, "check", false, "like -status, but fail unless every part has a current pass")
	flags.Usage = func() {
		fmt.Fprintln(out, extendedUsage)
		flags.PrintDefaults()
	}

	err := flags.Parse(args)
	if err != nil {
		return nil, err
	}
	if flags.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: select parts with -parts", flags.Arg(0))
	}
	if e.pattern, err = regexp.Compile(*parts); err != nil {
		return nil, fmt.Errorf("-parts: %w", err)
	}

	return e, nil
}

// runExtended implements `suite extended`.
func runExtended(ctx context.Context, args []string, out io.Writer) error {
	e, err := parseExtendedFlags(args, out)
	if err != nil {
		return err
	}

	root, err := gobuild.CheckoutRoot()
	if err != nil {
		return err
	}

	e.checkout = checkout(root)
	packages, err := listPackages(ctx, []string{module + "..."})
	if err != nil {
		return err
	}
	if e.capacity, err = machineCapacity(); err != nil {
		return err
	}
	return e.run(ctx, packages, e.runBatch)
}

// batchFunc runs parts of one form, and calls onPass with the name and duration of each that passes.
type batchFunc func(ctx context.Context, batch []extendedPart, onPass func(name string, took time.Duration)) error

func (e *extendedRun) run(ctx context.Context, packages []testPackage, runBatch batchFunc) (err error) {
	if e.commit, e.dirty, err = e.checkout.head(ctx); err != nil {
		return fmt.Errorf("the extended tier needs a git checkout: %w", err)
	}
	if e.passes, err = readRecord(string(e.checkout)); err != nil {
		return err
	}

	all := extendedParts(packages, e.passes, func(commit string) int { return e.checkout.age(ctx, commit) })
	maps.DeleteFunc(e.passes, func(name string, _ pass) bool {
		return !slices.ContainsFunc(all, func(p extendedPart) bool { return p.name() == name })
	})

	all = slices.DeleteFunc(all, func(p extendedPart) bool { return !e.pattern.MatchString(p.name()) })
	if len(all) == 0 {
		return fmt.Errorf("no part matches %q: names look like \"short e2e/joined\", \"make test-race\" and \"long e2e/pools\"", e.pattern)
	}

	stale := slices.DeleteFunc(slices.Clone(all), func(p extendedPart) bool { return p.age == ageCurrent && !e.dirty })
	if e.dirty {
		fmt.Fprintln(e.reporter.out, "The checkout has uncommitted changes, so no pass is current or will be recorded.")
	}
	if !e.status && !e.check {
		stale, err = e.runPiece(ctx, stale, runBatch)
	}

	e.printStatus(stale, len(all))
	if e.check && len(stale) > 0 {
		return fmt.Errorf("run `make test-extended` until no part is left, and commit %s", recordPath)
	}
	return err
}

// runPiece runs batches until the time is up, and returns the parts that have not passed. A failure does not stop it.
func (e *extendedRun) runPiece(ctx context.Context, stale []extendedPart, runBatch batchFunc) ([]extendedPart, error) {
	var errs []error
	onPass := func(name string, took time.Duration) {
		stale = slices.DeleteFunc(stale, func(p extendedPart) bool { return p.name() == name })
		if !e.dirty {
			e.passes[name] = pass{commit: e.commit, took: took}
			errs = append(errs, e.passes.write(string(e.checkout)))
		}
	}

	end := time.Now().Add(e.piece)
	for waiting, first := slices.Clone(stale), true; len(waiting) > 0 && ctx.Err() == nil; first = false {
		if !first && waiting[0].takes > time.Until(end) {
			break
		}
		var batch []extendedPart
		batch, waiting = nextBatch(waiting, time.Until(end), e.capacity)
		e.reporter.logf("running %d of %d parts, starting with %s: about %s after compiling", len(batch), len(stale), batch[0].name(),
			round(estimate(batch, e.capacity)))
		err := runBatch(ctx, batch, onPass)
		errs = append(errs, err)
	}

	return stale, errors.Join(append(errs, ctx.Err())...)
}

// runBatch is the batchFunc that runs tests. A skipped scenario fails, because it must not count as a pass.
func (e *extendedRun) runBatch(ctx context.Context, batch []extendedPart, onPass func(string, time.Duration)) error {
	f := batch[0].form
	if f == formMake {
		start := time.Now()
		cmd := exec.CommandContext(ctx, "make", append(strings.Fields(batch[0].path), "--no-print-directory", "ARGS=-strict", "RUN=")...)
		cmd.Dir = string(e.checkout)
		cmd.Stdout = e.reporter.out
		cmd.Stderr = os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w", batch[0].name(), err)
		}

		onPass(batch[0].name(), time.Since(start))
		return nil
	}

	var packages []testPackage
	for _, p := range batch {
		packages = append(packages, p.testPackage)
	}

	o := options{tier: tierAll, strict: true, long: f == formLong, logs: filepath.Join("bin", "test-logs", string(f))}
	return runPackages(ctx, o, packages, e.reporter, func(r result) { onPass(string(f)+" "+r.path, r.took) })
}

// printStatus prints the stalest of the sorted parts.
func (e *extendedRun) printStatus(stale []extendedPart, total int) {
	const maxRows = 10
	out := e.reporter.out
	if len(stale) == 0 {
		fmt.Fprintf(out, "All %d parts of the extended tier have a current pass.\n", total)
		return
	}

	fmt.Fprintf(out, "%d of %d parts of the extended tier have no current pass. `make test-extended` needs about %.0f minutes for them. "+
		"The stalest:\n", len(stale), total, estimate(stale, e.capacity).Minutes())
	for _, p := range stale[:min(len(stale), maxRows)] {
		last := fmt.Sprintf("passed at %s, %d commits ago", p.last.commit, p.age)
		switch {
		case p.last.commit == "":
			last = "no pass is recorded"
		case p.age == ageNever:
			last = "passed at " + p.last.commit + ", which this checkout lacks"
		}
		fmt.Fprintf(out, "  %-48s %s\n", p.name(), last)
	}
}
