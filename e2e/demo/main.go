//go:build linux

// Command demo walks through Spillway on two local Kubernetes clusters: peering, scaling, healing, bursting, migration
// and unpeering. It verifies each step and exits with status 1 if one fails.
//
// The lab provides the clusters. The demo changes them only through ordinary CLI commands, which it prints.
//
//	make demo            deletes the clusters at the end; e2e/demo/start compiles this program first
//	make demo KEEP=1     leaves the clusters running
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"k8s.io/klog/v2"
)

// Exit codes.
const (
	exitFailed      = 1
	exitUsage       = 2
	exitInterrupted = 130
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}

func run(ctx context.Context, args []string) int {
	klog.LogToStderr(false)
	klog.SetOutput(io.Discard) // client-go logs connection errors during teardown
	f := flag.NewFlagSet("demo", flag.ContinueOnError)
	simulated := f.Bool("simulated", false, "use simulated nodes even if real ones are available")
	if err := f.Parse(args); err != nil || f.NArg() > 0 {
		return exitUsage
	}

	show := newPrinter(os.Stdout)
	d := &demo{out: show, keep: os.Getenv("KEEP") != "" && os.Getenv("KEEP") != "0", simulated: *simulated}
	if start, err := time.Parse(time.RFC3339, os.Getenv("SPILLWAY_DEMO_BEGAN")); err == nil {
		show.start = start
		d.prebuilt = true
	}

	err := d.run(ctx)
	d.background.close()
	switch {
	case err == nil && d.keep:
		d.printNextSteps()
	case err != nil && ctx.Err() == nil:
		show.failed(err)
		d.saveLogs()
	}
	if !d.keep || err != nil {
		err = errors.Join(err, d.tearDown(context.WithoutCancel(ctx)))
	}
	switch {
	case ctx.Err() != nil:
		show.line("Interrupted; nothing is left.")
		return exitInterrupted
	case err != nil:
		return exitFailed
	}

	show.line("\n%s", show.green(fmt.Sprintf("All of it came true, in %s.", formatDuration(show.elapsed()))))
	return 0
}
