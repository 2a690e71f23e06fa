//go:build linux

package framework

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
)

// Pool lends worlds to tests that break things: each test has one for itself while it runs, and hands it on to the next as it found it.
// So such tests run side by side. Safe for concurrent use.
type Pool[World any] struct {
	// Size is how many worlds there are at most, and so how many tests run at a time.
	Size int
	// Start makes a world; Down takes it away again.
	Start func(context.Context) (World, error)
	Down  func(context.Context, World) error

	mu   sync.Mutex
	free []World // guarded by mu
}

// Take lends a world to a test or a benchmark until its cleanups have run. The world of one that failed is taken down, because it can be in
// any state. A test becomes a parallel one, see Main.
func (p *Pool[World]) Take(t testing.TB) World {
	t.Helper()
	if test, ok := t.(*testing.T); ok {
		test.Parallel()
	}
	w, err := p.take(context.WithoutCancel(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.free = append(p.free, w)
			return
		}
		if err := p.Down(context.WithoutCancel(t.Context()), w); err != nil {
			t.Error(err)
		}
	})
	return w
}

func (p *Pool[World]) take(ctx context.Context) (World, error) {
	p.mu.Lock()
	if n := len(p.free); n > 0 {
		defer p.mu.Unlock()
		w := p.free[n-1]
		p.free = p.free[:n-1]
		return w, nil
	}
	p.mu.Unlock()
	return p.Start(ctx)
}

// Main runs the tests, Size at a time unless -parallel says otherwise, and takes all worlds down.
func (p *Pool[World]) Main(m *testing.M) int {
	if err := flag.Set("test.parallel", strconv.Itoa(p.Size)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	code := m.Run()
	var errs []error
	for _, w := range p.free {
		errs = append(errs, p.Down(context.Background(), w))
	}
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}
