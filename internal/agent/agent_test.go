//go:build linux

package agent

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/peering/view"
)

// TestAgent_Calm: a pass waits only in a large cluster, while nothing is new, and no part of the agent has to be started again.
func TestAgent_Calm(t *testing.T) {
	now := time.Now()
	for name, row := range map[string]struct {
		change func(*Agent)
		want   bool
	}{
		"nothing is new":             {func(*Agent) {}, true},
		"a small cluster":            {func(a *Agent) { a.saved.Nodes = a.saved.Nodes[:5] }, false},
		"the view has changed":       {func(a *Agent) { a.stale.Store(true) }, false},
		"the last one is long ago":   {func(a *Agent) { a.whole = now.Add(-wholeEvery) }, false},
		"the membership has ended":   {func(a *Agent) { a.note("membership", errors.New("the port is in use")) }, false},
		"an entrance over TLS ended": {func(a *Agent) { a.relays.failed[0] = errors.New("the port is in use") }, false},
	} {
		a := &Agent{cfg: Config{Log: zap.NewNop()}, problems: map[string]error{}, relays: newRelays(Config{Log: zap.NewNop()}), saved: view.Snapshot{Nodes: make([]view.Node, manyNodes)}, whole: now}
		if row.change(a); a.calm(now) != row.want {
			t.Errorf("%s: calm is %t", name, !row.want)
		}
	}
}
