//go:build linux

package agent

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/peering/view"
)

// TestEnsurePool_TriesAgain: an agent whose port is somebody else's when it starts joins the others as soon as it is free.
func TestEnsurePool_TriesAgain(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a := &Agent{cfg: Config{Node: "one", GossipPort: uint16(taken.Addr().(*net.TCPAddr).Port), Log: zap.NewNop()}, wake: make(chan struct{}, 1), problems: map[string]error{}}
	s := view.Snapshot{
		Gossip: make([]byte, 32), Peers: []view.Peer{{Name: "west"}}, Slots: 1,
		Nodes: []view.Node{{Name: "one", Addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}},
	}
	defer a.endPool()
	until := func(what string, is bool) {
		t.Helper()
		for deadline := time.After(30 * time.Second); a.poolFailed.Load() != is; {
			select {
			case <-deadline:
				t.Fatal(what)
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	a.ensurePool(t.Context(), s)
	until("it works on a port that is taken", true)
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	a.ensurePool(t.Context(), s)
	if a.ensurePool(t.Context(), s); a.poolFailed.Load() || len(a.problems) > 0 {
		t.Errorf("the port is free, and it says %v", a.problems)
	}
}
