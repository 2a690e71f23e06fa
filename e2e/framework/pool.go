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

// Pool provides fixtures to disruptive tests so that they can run in parallel. A test has exclusive use of its fixture
// and must leave it as it found it. Pool is safe for concurrent use.
type Pool[T any] struct {
	// Size is the maximum number of fixtures, and thus of parallel tests.
	Size int
	// Start creates a fixture and Down tears it down.
	Start func(context.Context) (T, error)
	Down  func(context.Context, T) error

	mu   sync.Mutex
	free []T // guarded by mu
}

// Acquire reserves a fixture for a test or benchmark until its cleanups have run. If the test fails, the fixture is torn
// down because its state is unknown. Acquire marks the test as parallel, see Main.
func (p *Pool[T]) Acquire(t testing.TB) T {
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

func (p *Pool[T]) take(ctx context.Context) (T, error) {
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

// Main runs the tests, Size at a time unless -parallel is set, and then tears down all fixtures.
func (p *Pool[T]) Main(m *testing.M) int {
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
