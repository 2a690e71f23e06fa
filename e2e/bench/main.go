//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"k8s.io/klog/v2"

	"github.com/spillway-dev/spillway/e2e/bench/benchutil"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	switch {
	case err == nil:
	case errors.Is(err, errUsage):
		os.Exit(2)
	case errors.Is(err, context.Canceled):
		fmt.Fprintln(os.Stderr, "Stopped and cleaned up.")
		os.Exit(130)
	default:
		fmt.Fprintf(os.Stderr, "bench: %v\n", err)
		os.Exit(1)
	}
}

// run runs the benchmark. It writes the report to out and progress messages to progress.
func run(ctx context.Context, args []string, out, progress io.Writer) error {
	klog.LogToStderr(false)
	klog.SetOutput(io.Discard) // client-go logs errors for the watches that break when the clusters stop
	if len(args) > 0 && args[0] == "-scale" {
		return runScale(ctx, args[1:], out, progress)
	}

	o, err := parseFlags(args, progress)
	if err != nil {
		return err
	}
	if !o.isExternal() && os.Geteuid() != 0 {
		return errors.New("the benchmark runs Spillway on real nodes, which needs root: run it as root, or measure your own clusters (see -help)")
	}

	logger := newProgressLogger(progress)
	result := newResult(o, time.Now())
	if warning := result.Machine.busyWarning(); warning != "" {
		logger.printf("%s", warning)
	}

	for _, pass := range o.passes() {
		if err := pass(ctx, o, result, logger); err != nil {
			return err
		}
	}

	result.TookSeconds = time.Since(logger.start).Seconds()
	report := render(result)
	fmt.Fprint(out, report)
	if err := benchutil.Write(o.jsonPath, result); err != nil {
		return err
	}

	fmt.Fprintf(progress, "Results are in %s.\n", o.jsonPath)
	if !o.writeDocs {
		return nil
	}
	return updateDocs(docsPath, blockOffloading, report)
}

// passes returns the parts of a run. Each has clusters of its own.
func (o options) passes() (passes []func(context.Context, options, *result, *progressLogger) error) {
	if len(o.peerings) > 0 {
		passes = append(passes, measureOverhead)
	}
	if o.onlyOverhead {
		return passes
	}

	passes = append(passes, measure)
	if o.audit && !o.isExternal() && !o.onlyBursts {
		passes = append(passes, auditPass)
	}
	return passes
}

// measure sets up the testbed and runs all loads.
func measure(ctx context.Context, o options, result *result, logger *progressLogger) error {
	o.noControls = o.onlyBursts
	b, err := newTestbed(ctx, o, logger, false)
	if err != nil {
		return err
	}
	defer b.close(context.WithoutCancel(ctx))

	if result.Kubernetes, err = b.serverVersion(); err != nil {
		return err
	}

	s := &runner{options: o, testbed: b, result: result, logger: logger}
	if o.onlyBursts {
		return s.runBursts(ctx)
	}
	if err := s.warmUp(ctx); err != nil {
		return err
	}
	if err := s.runRounds(ctx); err != nil {
		return err
	}

	result.PeakWorkingSetMiB = b.peaks.get()
	return s.runSinglePods(ctx)
}

// progressLogger prints lines prefixed with the elapsed time.
type progressLogger struct {
	w     io.Writer
	start time.Time
}

func newProgressLogger(w io.Writer) *progressLogger { return &progressLogger{w, time.Now()} }

func (t *progressLogger) printf(format string, args ...any) {
	elapsed := int(time.Since(t.start).Seconds())
	fmt.Fprintf(t.w, "%2d:%02d  %s\n", elapsed/60, elapsed%60, fmt.Sprintf(format, args...))
}

// Write logs one line of the lab's progress output.
func (t *progressLogger) Write(p []byte) (int, error) {
	t.printf("%s", trimNewline(p))
	return len(p), nil
}

func trimNewline(p []byte) []byte {
	for len(p) > 0 && p[len(p)-1] == '\n' {
		p = p[:len(p)-1]
	}
	return p
}
