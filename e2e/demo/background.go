//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
)

// backgroundBuild compiles the binaries for real nodes while the demo runs on simulated nodes. A nil backgroundBuild
// has nothing to build.
type backgroundBuild struct {
	stop          context.CancelFunc
	raisePriority func() // restores normal CPU priority once the demo waits for the build
	done          chan struct{}
	err           error // valid once done is closed

	mu     sync.Mutex // guards the fields below
	last   string     // latest line of build output that has not been reported
	report func(string)
}

// startBackgroundBuild starts compiling the named binaries at low CPU priority. The caller must close the result.
func (d *demo) startBackgroundBuild(ctx context.Context, names []string) *backgroundBuild {
	if len(names) == 0 {
		return nil
	}

	ctx, stop := context.WithCancel(ctx)
	b := &backgroundBuild{stop: stop, done: make(chan struct{})}
	build := d.labBuild(ctx, names, b.handleLine)
	build.LowPriority = true
	b.raisePriority = build.RestorePriority
	go func() {
		defer close(b.done)
		b.err = build.Run()
	}()
	return b
}

// handleLine reports a line of build output if wait is in progress, and otherwise saves it for takeProgress.
func (b *backgroundBuild) handleLine(line string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.report != nil {
		b.report(trimEstimate(line))
		return
	}
	b.last = line
}

// takeProgress returns the latest unreported line of build output, or "" if there is none.
func (b *backgroundBuild) takeProgress() string {
	if b == nil {
		return ""
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	last := b.last
	b.last = ""
	if last == "" {
		return ""
	}
	return "In the background: " + trimEstimate(last)
}

// wait blocks until the build finishes, passing its output to report.
func (b *backgroundBuild) wait(ctx context.Context, report func(string)) error {
	if b == nil {
		return nil
	}

	select {
	case <-b.done:
	default:
		report("Waiting for the programs for real nodes, which are still being compiled …")
		if progress := b.takeProgress(); progress != "" {
			report(progress)
		}
		b.mu.Lock()
		b.report = report
		b.mu.Unlock()
		b.raisePriority()
	}

	select {
	case <-b.done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if b.err != nil {
		return fmt.Errorf("the programs for real nodes cannot be compiled: %w (the whole story on simulated nodes: make demo ARGS=-simulated)", b.err)
	}
	return nil
}

// close cancels the build and waits for it to exit.
func (b *backgroundBuild) close() {
	if b != nil {
		b.stop()
		<-b.done
	}
}

// trimEstimate removes the lab's duration estimate, which is misleading when the packages are already compiled or the
// build runs in the background.
func trimEstimate(line string) string {
	return strings.TrimSuffix(line, " (once; the first time takes minutes)")
}
