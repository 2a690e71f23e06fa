//go:build linux

// Command tunnel measures Spillway's tunnel against unmodified wireguard-go, on the same machine, in the same run.
//
// Every gateway, node and pod is a process in its own network namespace: pod – gateway – gateway – pod, connected by
// veth pairs. A comparison alternates short measurements of two testbeds, and stops the processes of one while it measures
// the other. Each round repeats it with new processes. Kubernetes is not involved. Run it as root on an idle machine:
//
//	go run ./e2e/bench/tunnel            # under five minutes
//	go run ./e2e/bench/tunnel -quick     # one minute
//	go run ./e2e/bench/tunnel -other-pairs 0 -idle 0 -profiles /tmp/profiles
//	go tool pprof -top /tmp/profiles/pods-subject-*
//
//suite:needs cores=0.5 memory=1GiB takes=30s
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/bench/benchutil"
)

func main() {
	if os.Getenv(childEnvVar) != "" {
		os.Exit(childMain())
	}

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
		fmt.Fprintf(os.Stderr, "bench tunnel: %v\n", err)
		os.Exit(1)
	}
}

// run runs the benchmark. It writes the report to out and progress messages to progress.
func run(ctx context.Context, args []string, out, progress io.Writer) error {
	o, err := parseFlags(args, progress)
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		fmt.Fprintln(out, "The tunnel is not measured: network namespaces need root.")
		return nil
	}

	logger := newProgressLogger(progress)
	result := newResult(o, time.Now())
	if warning := result.Machine.busyWarning(); warning != "" {
		logger.printf("%s", warning)
	}
	if o.profileDir != "" {
		if err := os.MkdirAll(o.profileDir, 0o755); err != nil {
			return fmt.Errorf("create profile directory: %w", err)
		}
	}
	if err := measure(ctx, o, result, logger); err != nil {
		return err
	}

	result.TookSeconds = time.Since(logger.start).Seconds()
	report := render(result, comparisons(o))
	fmt.Fprint(out, report)
	if err := benchutil.Write(o.jsonPath, result); err != nil {
		return err
	}

	fmt.Fprintf(progress, "Results are in %s.\n", o.jsonPath)
	if !o.writeDocs {
		return nil
	}
	return updateDocs(docsPath, report)
}

func measure(ctx context.Context, o options, r *result, logger *progressLogger) error {
	// All children are started from this thread, and inherit its timer slack.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	err := setTimerSlack(o.timerSlack)
	if err != nil {
		return err
	}
	defer func() { _ = setTimerSlack(0) }() // it has just succeeded

	if r.Comparisons, err = measureComparisons(ctx, o, logger); err != nil {
		return err
	}
	if o.idleDuration > 0 {
		if r.Idle, err = measureIdle(ctx, o, logger); err != nil {
			return err
		}
	}
	return nil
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
