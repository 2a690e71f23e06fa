// Command suite runs the scenarios of this folder side by side: as many packages at a time as the machine has room for.
//
//	go run ./e2e/suite                      every package below e2e that has tests
//	go run ./e2e/suite -run TestPeer        the tests of that name, wherever they are
//	go run ./e2e/suite -long ./e2e/joined   one package, with everything that is repeated many times
//
// A package says what it needs in a comment of one of its files:
//
//	//suite:needs cores=0.7 memory=2GiB takes=4m
//	//suite:needs machine only=TestFailover,TestSpeed takes=2m
//
// The second line is about two tests that measure time: they get the machine for themselves. Where times have more to spare, a core is enough:
// such packages run beside each other only, one for each free core. With still more, precedence is: such a package gets the cores before others. Both kinds
// run alone where that cannot be arranged. What is given for takes decides who begins first.
//
// Packages that say pair, or pair=tunnel, get the same two peered clusters in turn (duo.Start gives them), and have to leave them as
// they found them.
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
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/hugepages"
	"github.com/spillway-dev/spillway/e2e/lab/thrift"
)

// options are the command's flags and arguments.
type options struct {
	run      string        // pattern of test names; empty: all
	long     bool          // the long form of tests that repeat something
	logs     string        // folder for a log of each package
	timeout  time.Duration // of one package
	patterns []string      // of packages
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := command(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "suite: "+err.Error())
		stop()
		os.Exit(1)
	}
}

func parse(args []string, out io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("suite", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.StringVar(&o.run, "run", "", "run only tests whose names match this `pattern`")
	flags.BoolVar(&o.long, "long", false, "run everything that is repeated many times in full")
	flags.StringVar(&o.logs, "logs", filepath.Join("bin", "test-logs"), "`folder` that gets a log of each package")
	flags.DurationVar(&o.timeout, "timeout", 0, "how long one package may take (default 25m, and 1h with -long)")
	flags.Usage = func() {
		fmt.Fprintln(out, "Runs the scenarios side by side: as many packages at a time as the machine has room for.\n\n"+
			"  go run ./e2e/suite [flags] [packages, ./e2e/... if there are none]\n\nExamples:\n"+
			"  go run ./e2e/suite -run TestPeer\n  go run ./e2e/suite -long ./e2e/joined\n\nFlags:")
		flags.PrintDefaults()
	}
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if o.long {
		o.timeout = cmp.Or(o.timeout, time.Hour)
	}
	o.timeout = cmp.Or(o.timeout, 25*time.Minute)
	if o.patterns = flags.Args(); len(o.patterns) == 0 {
		o.patterns = []string{"./e2e/..."}
	}
	return o, nil
}

// command does everything; an error is one sentence.
func command(ctx context.Context, args []string, out io.Writer) error {
	o, err := parse(args, out)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	work, err := filepath.Abs(filepath.Join("bin", "tests"))
	if err != nil {
		return fmt.Errorf("find the folder for the tests' programs: %w", err)
	}
	if err := os.MkdirAll(o.logs, 0o755); err != nil {
		return fmt.Errorf("make the folder for logs: %w", err)
	}
	r := &runner{options: o, work: work, tell: newTeller(out), pair: newPair(o.logs), first: newShare(cgroups)}
	defer func() {
		if err := errors.Join(r.pair.down(context.WithoutCancel(ctx)), r.first.remove()); err != nil {
			r.tell.line("what packages share could not be removed wholly: %v", err)
		}
	}()
	if err := os.Setenv(thrift.Variable, "1"); err != nil {
		return err
	}
	restore, _ := hugepages.ForAll()
	defer restore()
	return r.everything(ctx, out)
}

// everything builds and runs what was asked for, and sums up.
func (r *runner) everything(ctx context.Context, out io.Writer) error {
	packages, err := listed(ctx, r.patterns, r.long)
	if err != nil {
		return err
	}
	for i, p := range packages {
		if p.timed() {
			packages[i].share, packages[i].alone = r.first, p.alone || r.first == ""
		}
	}
	inOrder(packages)
	if r.long {
		packages = inLongForm(packages)
	}
	r.tell.line("building spillway and spillwayd")
	if r.environment, err = lab.Build(ctx, out); err != nil {
		return err
	}
	r.tell.line("compiling the scenarios")
	if packages, err = r.compiled(ctx, packages); err != nil {
		return err
	}
	if err := r.buildAhead(ctx, packages); err != nil {
		return err
	}
	room, err := roomHere()
	if err != nil {
		return err
	}
	r.tell.line("there is room for %g busy cores and %d GiB", room.cores, room.memory>>30)
	if !r.long { // figures come from the long form
		asBatch()
	}
	results, missed := r.all(ctx, packages, room)
	if ctx.Err() != nil { // what was killed could not tidy up
		if err := lab.Sweep(context.WithoutCancel(ctx)); err != nil {
			r.tell.line("what killed tests left could not be removed wholly: %v", err)
		}
	}
	return r.tell.end(results, missed)
}
