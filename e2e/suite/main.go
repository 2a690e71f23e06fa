//go:build linux

// Command suite runs the scenarios in parallel, with as many packages at a time as fit the machine's cores and memory.
//
//	go run ./e2e/suite                      every scenario
//	go run ./e2e/suite -tier main           those of `make test`, which need no root
//	go run ./e2e/suite -tier presubmit      those that .ci/run adds
//	go run ./e2e/suite -run TestPeer        matching tests in any package
//	go run ./e2e/suite -long ./e2e/joined   one package in its long form
//	go run ./e2e/suite extended             what .ci/run omits, stalest first; see extended.go
//
// A package declares its requirements in a comment in one of its files:
//
//	//suite:needs cores=0.7 memory=2GiB takes=4m
//	//suite:needs presubmit name=core cores=0.5 only=TestPeer,TestPolicy takes=2m
//
// Each line is a part, which runs in its own process. The line without only= has all tests that no other line lists. A
// part is in the extended tier unless it says main or presubmit. A package with real nodes lists its presubmit tests,
// so that new ones are extended. A part that says long has no short form.
//
// Cores and memory limit how many parts run at once; they reserve nothing. takes= is the duration on two cores, beside
// other parts. The part that takes longest starts first.
//
// Parts that declare pair or pair=tunnel take turns on the same two peered clusters, which framework.Start returns.
// They must leave the clusters as they found them.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/tuning"
)

// options are the command's flags and arguments.
type options struct {
	run      string        // test name pattern; empty matches all
	tier     string        // one of the tier constants
	strict   bool          // a skipped test is a failure
	long     bool          // run tests in their long form
	logs     string        // directory for per-package logs
	timeout  time.Duration // per package
	patterns []string      // package patterns
}

// Each part is in one of these tiers.
const (
	tierMain      = "main"      // `make test`: on simulated nodes, without root
	tierPresubmit = "presubmit" // what .ci/run adds
	tierExtended  = "extended"  // all others
)

// -tier also accepts these unions.
const (
	tierE2E = "e2e" // presubmit and extended
	tierAll = "all"
)

// The default timeouts of a part.
const (
	shortTimeout = 40 * time.Minute
	longTimeout  = 2 * time.Hour
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := runCommand(ctx, os.Args[1:], os.Stdout); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "suite: "+err.Error())
		stop()
		os.Exit(1)
	}
}

func parseFlags(args []string, out io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("suite", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.StringVar(&o.run, "run", "", "run only tests whose names match this `pattern`")
	flags.StringVar(&o.tier, "tier", tierAll,
		"run only the scenarios of this `tier`: main (no root needed), presubmit, extended, e2e (presubmit and extended) or all")
	flags.BoolVar(&o.strict, "strict", false, "fail if a test or subtest is skipped, for example for lack of root")
	flags.BoolVar(&o.long, "long", false, "use the full repetition counts and durations")
	flags.StringVar(&o.logs, "logs", filepath.Join("bin", "test-logs"), "`directory` for the log of each package")
	flags.DurationVar(&o.timeout, "timeout", 0, "timeout per package (default 40m, and 2h with -long)")

	flags.Usage = func() {
		fmt.Fprintln(out, "Runs the scenarios in parallel: as many packages at a time as fit the machine.\n\n"+
			"  go run ./e2e/suite [flags] [packages, ./... by default]\n\nExamples:\n"+
			"  go run ./e2e/suite -run TestPeer\n  go run ./e2e/suite -long ./e2e/joined\n  go run ./e2e/suite extended -help\n\nFlags:")
		flags.PrintDefaults()
	}

	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if tiers := []string{tierMain, tierPresubmit, tierExtended, tierE2E, tierAll}; !slices.Contains(tiers, o.tier) {
		return o, fmt.Errorf("-tier %q is unknown: use one of %s", o.tier, strings.Join(tiers, ", "))
	}

	o.patterns = flags.Args()
	if len(o.patterns) == 0 {
		o.patterns = []string{"./..."}
	}
	return o, nil
}

// runCommand parses args and runs the suite.
func runCommand(ctx context.Context, args []string, out io.Writer) error {
	if len(args) > 0 && args[0] == tierExtended {
		return runExtended(ctx, args[1:], out)
	}

	o, err := parseFlags(args, out)
	if err != nil {
		return err
	}

	packages, err := listPackages(ctx, o.patterns)
	if err != nil {
		return err
	}
	return runPackages(ctx, o, packages, newReporter(out), nil)
}

// runPackages builds and runs those of packages that o selects. onPass may be nil.
func runPackages(ctx context.Context, o options, packages []testPackage, rep *reporter, onPass func(result)) error {
	if o.long {
		o.timeout = cmp.Or(o.timeout, longTimeout)
	}

	o.timeout = cmp.Or(o.timeout, shortTimeout)
	work, err := filepath.Abs(filepath.Join("bin", "tests"))
	if err != nil {
		return fmt.Errorf("find directory for test binaries: %w", err)
	}
	if err := os.MkdirAll(o.logs, 0o755); err != nil {
		return fmt.Errorf("create log directory: %w", err)
	}

	r := &runner{options: o, work: work, reporter: rep, pair: newSharedPair(o.logs), onPass: onPass}
	defer func() {
		if err := r.pair.down(context.WithoutCancel(ctx)); err != nil {
			r.reporter.logf("failed to remove the shared clusters: %v", err)
		}
	}()

	if err := os.Setenv(tuning.EnableEnv, "1"); err != nil {
		return err
	}
	return r.buildAndRun(ctx, plan(packages, o.tier, o.long))
}

// buildAndRun builds and runs the selected tests, and prints a summary.
func (r *runner) buildAndRun(ctx context.Context, packages []testPackage) (err error) {
	out := r.reporter.out
	programs := lab.AllBinaryNames()
	if r.tier == tierMain {
		programs = lab.BinaryNames(false)
	}
	if _, err := lab.Binaries(ctx, out, programs...); err != nil {
		return err
	}

	r.reporter.logf("building spillway and spillwayd")
	if r.environment, err = lab.Build(ctx, out); err != nil {
		return err
	}

	r.reporter.logf("compiling the scenarios")
	if packages, err = r.compileAll(ctx, packages); err != nil {
		return err
	}
	if err := r.prebuild(ctx, packages); err != nil {
		return err
	}

	capacity, err := machineCapacity()
	if err != nil {
		return err
	}

	r.reporter.logf("the machine has %g cores and %d GiB available", capacity.cores, capacity.memory>>30)
	results, missed := r.runAll(ctx, packages, capacity)
	if ctx.Err() != nil { // killed tests could not clean up
		if err := lab.Sweep(context.WithoutCancel(ctx)); err != nil {
			r.reporter.logf("failed to clean up after killed tests: %v", err)
		}
	}
	return r.reporter.summarize(results, missed)
}
