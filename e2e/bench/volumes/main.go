//go:build linux

// Command volumes compares the mover of volume transfers with rsync, over the same tunnel and in the same run. It also
// measures a workload's downtime, and at ten times the sizes the movers' memory and the downtime with
// --final-copy=changed. It starts a lab of two clusters with
// one real node each. Run it as root on an idle machine:
//
//	make bench-volumes
//	go run ./e2e/bench/volumes -rounds 1 -mebibytes 128 -files 5000 -scale 0   # a short run
//
// A missed target is reported but is not an error.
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
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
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
		fmt.Fprintf(os.Stderr, "bench volumes: %v\n", err)
		os.Exit(1)
	}
}

// options holds the command-line flags.
type options struct {
	rounds, mebibytes, files, scale int
	jsonPath                        string
}

func parseFlags(args []string, w io.Writer) (options, error) {
	var o options
	f := flag.NewFlagSet("volumes", flag.ContinueOnError)
	f.SetOutput(w)
	f.IntVar(&o.rounds, "rounds", 3, "number of copies per tool and data set")
	f.IntVar(&o.mebibytes, "mebibytes", 1024, "total size of the large files")
	f.IntVar(&o.files, "files", 50000, "number of small files, 4 KiB each")
	f.IntVar(&o.scale, "scale", 10, "factor of both sizes for the measurement of memory; 0 leaves it out")
	f.StringVar(&o.jsonPath, "json", "bin/bench-volumes.json", "output file for the results")
	if err := f.Parse(args); err != nil {
		return o, errUsage
	}
	if len(f.Args()) > 0 || o.rounds < 1 || o.mebibytes < 1 || o.files < 1 || o.scale < 0 {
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
	if missing := testbed.MissingPrerequisites(); len(missing) > 0 {
		fmt.Fprintln(out, "Volumes are not measured: "+strings.Join(missing, "; "))
		return nil
	}

	b, err := testbed.Start(ctx, 1, progress)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Down(context.WithoutCancel(ctx))) }()

	r := newResult(time.Now(), o)
	if err := measure(ctx, b, o, r, progress); err != nil {
		return err
	}

	fmt.Fprint(out, render(r))
	if err := benchutil.Write(o.jsonPath, r); err != nil {
		return err
	}

	fmt.Fprintf(progress, "Results are in %s.\n", o.jsonPath)
	return nil
}

// measure fills r. The tools take turns in going first.
func measure(ctx context.Context, b *testbed.Testbed, o options, r *result, progress io.Writer) error {
	for round := range o.rounds {
		for _, c := range []*comparison{&r.Large, &r.Small} {
			fmt.Fprintf(progress, "round %d of %d: %s\n", round+1, o.rounds, c.Data)
			if err := c.addRound(ctx, b, round%2 == 0); err != nil {
				return fmt.Errorf("copy %s: %w", c.Data, err)
			}
		}
	}

	for i := range r.Memory {
		m := &r.Memory[i]
		if err := m.Data.checkDiskSpace(b.Lab.Dir()); err != nil {
			m.Skipped = err.Error()
			continue
		}

		fmt.Fprintf(progress, "memory: %s\n", m.Data)
		moved, err := measureMover(ctx, b, m.Data)
		if err != nil {
			return fmt.Errorf("copy %s: %w", m.Data, err)
		}

		m.Downtime = moved.downtime.Seconds()
		m.SenderMiB = moved.peakMiB[testbed.Home]
		m.ReceiverMiB = moved.peakMiB[testbed.Peer]
	}

	return nil
}

func (c *comparison) addRound(ctx context.Context, b *testbed.Testbed, moverFirst bool) error {
	if err := c.Data.checkDiskSpace(b.Lab.Dir()); err != nil {
		return err
	}

	for _, isMover := range []bool{moverFirst, !moverFirst} {
		if isMover {
			moved, err := measureMover(ctx, b, c.Data)
			if err != nil {
				return err
			}
			c.Mover = append(c.Mover, moved.copy.Seconds())
			c.Downtime = append(c.Downtime, moved.downtime.Seconds())
			continue
		}

		took, err := measureRsync(ctx, b, c.Data)
		if err != nil {
			return err
		}
		c.Rsync = append(c.Rsync, took.Seconds())
	}

	return nil
}
