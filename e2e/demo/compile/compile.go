//go:build linux

// Package compile runs the go command with periodic progress reports. When interrupted, it stops promptly and leaves
// nothing behind except Go's caches.
//
// It must import little beyond the standard library, because the launcher of `make demo` depends on it and has to
// compile within seconds.
//
//	err := compile.Packages{DisplayName: "Spillway", Dir: root, Paths: []string{"./cmd/spillway"}}.Run(ctx, report)
package compile

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// progressInterval is how often a running build reports progress.
const progressInterval = 10 * time.Second

// Packages describes the packages of one `go build`.
type Packages struct {
	DisplayName string // display name, such as "Kubernetes"
	Dir         string // a directory within the module
	// Paths are the packages to build. Main packages are linked only if Output is set.
	Paths  []string
	Output string
}

// Run compiles the packages and their dependencies. It passes progress lines to report, and a summary if anything was
// compiled.
func (p Packages) Run(ctx context.Context, report func(string)) error {
	c := &progress{start: time.Now()}
	defer Every(progressInterval, func() { report(p.DisplayName + ": " + c.status()) })()

	stale, err := p.command(ctx, c, "list", "-deps", "-f", "{{if .Stale}}{{.ImportPath}}{{end}}").output()
	if err != nil {
		return c.wrapError("list the packages of "+p.DisplayName, err)
	}

	c.setTotal(len(strings.Fields(stale)))
	args := []string{"build", "-v"}
	if p.Output != "" {
		args = append(args, gobuild.StripFlag, "-o", p.Output)
	}
	if _, err := p.command(ctx, c, args...).output(); err != nil {
		return c.wrapError("compile "+p.DisplayName, err)
	}
	if done := c.summary(); done != "" {
		report(p.DisplayName + ": " + done)
	}

	return nil
}

func (p Packages) command(ctx context.Context, c *progress, args ...string) *Program {
	program := Command(ctx, "go", append(args, p.Paths...)...)
	program.Dir = p.Dir
	program.Env = Environment()
	program.Stderr = c
	return program
}

// Environment returns the environment for fast builds. Disabling cgo lets all binaries share compiled packages.
func Environment() []string {
	return slices.Concat(os.Environ(), gobuild.NoGCEnv(),
		[]string{"CGO_ENABLED=0", gobuild.CleanFlags, "GOWORK=off"})
}

// progress tracks a build by parsing the go command's stderr. It is safe for concurrent use.
type progress struct {
	start time.Time

	mu          sync.Mutex // guards the fields below
	partial     []byte
	fetched     int // modules
	compiled    int // packages
	total       int // packages; 0 while unknown
	diagnostics []string
}

func (c *progress) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.partial = append(c.partial, p...)
	for {
		line, rest, found := bytes.Cut(c.partial, []byte("\n"))
		if !found {
			return len(p), nil
		}
		c.parseLineLocked(string(line))
		c.partial = bytes.Clone(rest)
	}
}

// parseLineLocked classifies a line as a download, the path of a package being compiled, or a diagnostic.
func (c *progress) parseLineLocked(line string) {
	switch {
	case strings.HasPrefix(line, "go: downloading "):
		c.fetched++
	case line != "" && !strings.ContainsAny(line, " \t"):
		c.compiled++
	default:
		c.diagnostics = append(c.diagnostics, line)
	}
}

func (c *progress) setTotal(packages int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total = packages
}

// status describes the current progress.
func (c *progress) status() string {
	c.mu.Lock()
	defer c.mu.Unlock()

	elapsed := FormatDuration(time.Since(c.start))
	switch {
	case c.total > 0:
		return fmt.Sprintf("%d of %d packages, %s", c.compiled, c.total, elapsed)
	case c.fetched > 0:
		return fmt.Sprintf("downloading the sources, %d modules so far, %s", c.fetched, elapsed)
	default:
		return "looking at what there is to compile, " + elapsed
	}
}

// summary describes the finished build, or returns "" if nothing was compiled.
func (c *progress) summary() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.compiled == 0 {
		return ""
	}
	return fmt.Sprintf("compiled %d packages in %s", c.compiled, FormatDuration(time.Since(c.start)))
}

// wrapError adds the go command's diagnostics to err.
func (c *progress) wrapError(action string, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Errorf("%s: %w\n%s", action, err, strings.Join(append(c.diagnostics, string(c.partial)), "\n"))
}

// FormatDuration formats a duration for display.
func FormatDuration(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return fmt.Sprintf("%d min %d s", int(d.Minutes()), int(d.Seconds())%60)
}

// Every calls f every d until stop is called.
func Every(d time.Duration, f func()) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(d)
		defer ticker.Stop()

		for {
			select {
			case <-ticker.C:
				f()
			case <-done:
				return
			}
		}
	})

	return func() {
		close(done)
		wg.Wait()
	}
}
