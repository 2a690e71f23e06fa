// Package recoverytest has loggers that show recovered panics to tests.
package recoverytest

import (
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

// Forbid returns a logger that fails the test at its end if a handler recovered from a panic. Without it, recovery
// hides what a fuzz test finds.
func Forbid(t testing.TB) *zap.Logger { return Expect(t, 0) }

// Expect returns a logger that fails the test at its end unless handlers recovered from exactly want panics.
func Expect(t testing.TB, want int) *zap.Logger {
	core, logs := observer.New(zap.ErrorLevel)
	t.Cleanup(func() {
		got := logs.FilterMessage(recovery.Message).All()
		if len(got) == want {
			return
		}
		t.Errorf("%d recovered panics, want %d", len(got), want)
		for _, entry := range got {
			fields := entry.ContextMap()
			t.Logf("%s\n%s", fields["panic"], fields["stack"])
		}
	})
	return zap.New(core)
}
