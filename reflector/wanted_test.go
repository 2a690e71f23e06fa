package reflector

import (
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The peer has a tenant namespace for a namespace that home no longer has. WantedChanged is called once it is known to
// be empty.
func TestPair_EmptyLeftoverNamespaceIsNotWanted(t *testing.T) {
	var lastWanted atomic.Value
	prepare := func(l *testEnv) {
		l.pair.cfg.WantedChanged = func() { go func() { lastWanted.Store(l.pair.Wanted()) }() }
	}
	runPair(t, nil, nil, prepare, func(l *testEnv) {
		lastWanted.Store([]string{"WantedChanged was not called"})
		l.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e", "forgotten": "forgotten-1f2e"} })
		l.settle()
		if diff := cmp.Diff([]string{"shop"}, lastWanted.Load()); diff != "" {
			l.Errorf("Wanted at the last callback (-want +got):\n%s", diff)
		}
	})
}
