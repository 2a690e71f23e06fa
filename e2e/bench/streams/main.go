//go:build linux

// Command streams measures the overhead of reading an offloaded pod's log, and of an exec into it, through the home
// cluster. The baseline is the provider's API server for the same pod, measured alternately in the same run. It starts
// a lab of two clusters with one real node each. Run it as root on an idle machine:
//
//	make bench-streams
//	go run ./e2e/bench/streams -rounds 3 -execs 10   # a short run
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/bench/benchutil"
	"github.com/spillway-dev/spillway/e2e/framework"
)

// errUsage reports an invalid command line. The details have already been printed.
var errUsage = errors.New("wrong usage")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	switch {
	case err == nil:
	case errors.Is(err, errUsage):
		os.Exit(2)
	default:
		fmt.Fprintf(os.Stderr, "bench streams: %v\n", err)
		os.Exit(1)
	}
}

// options holds the command-line flags.
type options struct {
	rounds   int // log reads per API server
	lines    int // log lines, 100 bytes each
	execs    int
	jsonPath string
}

func parseFlags(args []string, w io.Writer) (options, error) {
	var o options
	f := flag.NewFlagSet("streams", flag.ContinueOnError)
	f.SetOutput(w)
	f.IntVar(&o.rounds, "rounds", 9, "number of log reads per path")
	f.IntVar(&o.lines, "lines", 600000, "number of log lines, 100 bytes each")
	f.IntVar(&o.execs, "execs", 50, "number of execs per path")
	f.StringVar(&o.jsonPath, "json", "bin/bench-streams.json", "output file for the results")
	if err := f.Parse(args); err != nil {
		return o, errUsage
	}
	if len(f.Args()) > 0 || o.rounds < 1 || o.lines < 1 || o.execs < 1 {
		fmt.Fprintln(w, "Invalid arguments. See -help.")
		return o, errUsage
	}

	return o, nil
}

// run runs the benchmark. It writes the report to out and progress messages to progress.
func run(ctx context.Context, args []string, out, progress io.Writer) (err error) {
	o, err := parseFlags(args, progress)
	if err != nil {
		return err
	}
	if missing := framework.MissingPrerequisites(); len(missing) > 0 {
		fmt.Fprintln(out, "Streams are not measured: "+strings.Join(missing, "; "))
		return nil
	}

	d, err := framework.Start(ctx, framework.Options{Progress: progress})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Down(context.WithoutCancel(ctx))) }()

	b, err := newTestbed(ctx, d, o.lines)
	if err != nil {
		return err
	}

	r := newResult(time.Now())
	if err := b.measure(ctx, o, r); err != nil {
		return err
	}

	fmt.Fprint(out, render(r))
	if err := benchutil.Write(o.jsonPath, r); err != nil {
		return err
	}

	fmt.Fprintf(progress, "Results are in %s.\n", o.jsonPath)
	return nil
}
