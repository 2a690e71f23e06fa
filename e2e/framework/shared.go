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

// Shared is what all tests of a package use, because starting it takes longer than most of them: the first test that asks starts it,
// and Main takes it down. Safe for concurrent use.
type Shared[World any] struct {
	// Start makes the world; Down takes it away again.
	Start func(context.Context) (World, error)
	Down  func(context.Context, World) error

	once  sync.Once
	world World
	err   error
	made  bool
}

// Get gives the world, and fails the test when it cannot be started.
func (s *Shared[World]) Get(t testing.TB) World {
	t.Helper()
	s.once.Do(func() {
		s.world, s.err = s.Start(context.Background())
		s.made = s.err == nil
	})
	if s.err != nil {
		t.Fatal(s.err)
	}
	return s.world
}

// Main runs the tests and takes the world down: `func TestMain(m *testing.M) { os.Exit(shared.Main(m)) }`.
func (s *Shared[World]) Main(m *testing.M) int {
	code := m.Run()
	if !s.made {
		return code
	}
	began := time.Now()
	if err := s.Down(context.Background(), s.world); err != nil {
		fmt.Fprintln(os.Stderr, errors.Join(errors.New("take down what the tests shared"), err))
		return 1
	}
	fmt.Fprintf(os.Stderr, "taken down in %s\n", time.Since(began).Round(time.Millisecond))
	return code
}
