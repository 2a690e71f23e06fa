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

// TestEnsurePool_Retries checks that an agent whose gossip port is in use at startup joins the others once the port is
// free.
func TestEnsurePool_Retries(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	a := &Agent{cfg: Config{Node: "one", GossipPort: uint16(listener.Addr().(*net.TCPAddr).Port), Log: zap.NewNop()},
		wake: make(chan struct{}, 1), problems: map[string]error{}}
	s := view.Snapshot{
		Gossip: make([]byte, 32), Peers: []view.Peer{{Name: "west"}}, Slots: 1,
		Nodes: []view.Node{{Name: "one", Addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}},
	}
	defer a.shutDownPool()

	waitForFailed := func(message string, want bool) {
		t.Helper()
		for deadline := time.After(30 * time.Second); a.poolFailed.Load() != want; {
			select {
			case <-deadline:
				t.Fatal(message)
			case <-time.After(10 * time.Millisecond):
			}
		}
	}

	a.ensurePool(t.Context(), s)
	waitForFailed("the pool did not fail on a port that is in use", true)
	if err := listener.Close(); err != nil {
		t.Fatal(err)
	}

	a.ensurePool(t.Context(), s)
	a.ensurePool(t.Context(), s)
	if a.poolFailed.Load() || len(a.problems) > 0 {
		t.Errorf("problems after the port became free: %v", a.problems)
	}
}
