//go:build linux

package framework

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"
)

// SharedFixture is an expensive fixture that all tests of a package share. The first call to Get starts it, and Main
// tears it down. It is safe for concurrent use.
type SharedFixture[T any] struct {
	// Start creates the fixture and Down tears it down.
	Start func(context.Context) (T, error)
	Down  func(context.Context, T) error

	once    sync.Once
	fixture T
	err     error
	started bool
}

// Get returns the fixture, and fails the test if it cannot be started.
func (s *SharedFixture[T]) Get(t testing.TB) T {
	t.Helper()
	s.once.Do(func() {
		s.fixture, s.err = s.Start(context.Background())
		s.started = s.err == nil
	})
	if s.err != nil {
		t.Fatal(s.err)
	}
	return s.fixture
}

// Main runs the tests and tears down the fixture: `func TestMain(m *testing.M) { os.Exit(shared.Main(m)) }`.
func (s *SharedFixture[T]) Main(m *testing.M) int {
	code := m.Run()
	if !s.started {
		return code
	}

	start := time.Now()
	if err := s.Down(context.Background(), s.fixture); err != nil {
		fmt.Fprintln(os.Stderr, errors.Join(errors.New("tear down the shared fixture"), err))
		return 1
	}

	fmt.Fprintf(os.Stderr, "torn down in %s\n", time.Since(start).Round(time.Millisecond))
	return code
}
