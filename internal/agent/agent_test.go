//go:build linux

package agent

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/peering/view"
)

// TestAgent_CanSkipReconcile checks that a reconcile is skipped only in a large cluster, while nothing has changed and
// no component needs a restart.
func TestAgent_CanSkipReconcile(t *testing.T) {
	now := time.Now()
	for name, row := range map[string]struct {
		change func(*Agent)
		want   bool
	}{
		"nothing has changed":       {func(*Agent) {}, true},
		"a small cluster":           {func(a *Agent) { a.saved.Nodes = a.saved.Nodes[:5] }, false},
		"the view has changed":      {func(a *Agent) { a.stale.Store(true) }, false},
		"a full resync is due":      {func(a *Agent) { a.lastFullReconcile = now.Add(-fullResyncInterval) }, false},
		"the membership has failed": {func(a *Agent) { a.setProblem("membership", errors.New("the port is in use")) }, false},
		"a TLS relay has failed":    {func(a *Agent) { a.relays.failed[0] = errors.New("the port is in use") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			a := &Agent{cfg: Config{Log: zap.NewNop()}, problems: map[string]error{}, relays: newRelays(Config{Log: zap.NewNop()}),
				saved: view.Snapshot{Nodes: make([]view.Node, largeClusterNodes)}, lastFullReconcile: now}
			row.change(a)
			if a.canSkipReconcile(now) != row.want {
				t.Errorf("%s: canSkipReconcile() = %t", name, !row.want)
			}
		})
	}
}
