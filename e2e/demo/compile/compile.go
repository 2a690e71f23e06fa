//go:build linux

// Package compile runs the go command for people who wait for it. It says every few seconds how far the compiler is, ends at once
// when it is interrupted, and leaves nothing but what Go caches.
//
// It knows nothing of what it compiles, and needs nearly nothing but the standard library: the program that begins `make demo` imports it, and
// has to be compiled within seconds itself.
//
//	err := compile.Packages{What: "Spillway", Dir: root, Paths: []string{"./cmd/spillway"}}.Run(ctx, tell)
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

// tellEvery is how often people hear of a compiler that still runs.
const tellEvery = 10 * time.Second

// Packages are what one `go build` compiles, all that they import included.
type Packages struct {
	What string // for people, such as "Kubernetes"
	Dir  string // within the module
	// Paths are the packages. Programs are compiled, but not linked, unless Output says where to.
	Paths  []string
	Output string
}

// Run compiles them. tell gets lines for people, and none when there was nothing to compile.
func (p Packages) Run(ctx context.Context, tell func(string)) error {
	c := &counter{began: time.Now()}
	defer Every(tellEvery, func() { tell(p.What + ": " + c.line()) })()
	stale, err := p.command(ctx, c, "list", "-deps", "-f", "{{if .Stale}}{{.ImportPath}}{{end}}").output()
	if err != nil {
		return c.explain("list the packages of "+p.What, err)
	}
	c.expect(len(strings.Fields(stale)))
	args := []string{"build", "-v"}
	if p.Output != "" {
		args = append(args, gobuild.QuickLink, "-o", p.Output)
	}
	if _, err := p.command(ctx, c, args...).output(); err != nil {
		return c.explain("compile "+p.What, err)
	}
	if done := c.done(); done != "" {
		tell(p.What + ": " + done)
	}
	return nil
}

func (p Packages) command(ctx context.Context, c *counter, args ...string) *Program {
	program := Command(ctx, "go", append(args, p.Paths...)...)
	program.Dir, program.Env, program.Stderr = p.Dir, Environment(), c
	return program
}

// Environment is what the go command needs to be quick. Without cgo all programs share their packages.
func Environment() []string {
	return slices.Concat(os.Environ(), gobuild.Spacious(), []string{"CGO_ENABLED=0", "GOFLAGS=-buildvcs=false " + gobuild.Quick, "GOWORK=off"})
}

// counter follows what the go command says on its standard error. Safe for concurrent use.
type counter struct {
	began time.Time

	mu       sync.Mutex // guards what follows
	rest     []byte
	fetched  int // modules
	compiled int // packages
	total    int // packages; 0 as long as nobody knows
	words    []string
}

func (c *counter) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rest = append(c.rest, p...)
	for {
		line, rest, whole := bytes.Cut(c.rest, []byte("\n"))
		if !whole {
			return len(p), nil
		}
		c.takeLocked(string(line))
		c.rest = bytes.Clone(rest)
	}
}

// takeLocked sorts a line: a download, the path of a package that is compiled now, or a complaint.
func (c *counter) takeLocked(line string) {
	switch {
	case strings.HasPrefix(line, "go: downloading "):
		c.fetched++
	case line != "" && !strings.ContainsAny(line, " \t"):
		c.compiled++
	default:
		c.words = append(c.words, line)
	}
}

func (c *counter) expect(packages int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total = packages
}

// line says how far it is.
func (c *counter) line() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	took := Seconds(time.Since(c.began))
	switch {
	case c.total > 0:
		return fmt.Sprintf("%d of %d packages, %s", c.compiled, c.total, took)
	case c.fetched > 0:
		return fmt.Sprintf("downloading the sources, %d modules so far, %s", c.fetched, took)
	default:
		return "looking at what there is to compile, " + took
	}
}

// done says what was compiled; empty if there was nothing.
func (c *counter) done() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.compiled == 0 {
		return ""
	}
	return fmt.Sprintf("compiled %d packages in %s", c.compiled, Seconds(time.Since(c.began)))
}

// explain adds what the go command complained about.
func (c *counter) explain(deed string, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Errorf("%s: %w\n%s", deed, err, strings.Join(append(c.words, string(c.rest)), "\n"))
}

// Seconds writes a time for people.
func Seconds(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return fmt.Sprintf("%d min %d s", int(d.Minutes()), int(d.Seconds())%60)
}

// Every calls f again and again until it is stopped.
func Every(d time.Duration, f func()) (stop func()) {
	done := make(chan struct{})
	var ended sync.WaitGroup
	ended.Go(func() {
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
	return func() { close(done); ended.Wait() }
}
