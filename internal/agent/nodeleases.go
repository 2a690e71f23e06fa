//go:build linux

package agent

import (
	"context"
	"errors"
	"time"

	"github.com/spillway-dev/spillway/tunnel/probe"
)

// nodeLeaseInterval is how often a gateway checks the Leases of virtual nodes.
const nodeLeaseInterval = 10 * time.Second

// renewNodeLeases renews the Leases of virtual nodes in the controller's place, so that an outage of the controller
// does not make them NotReady. It covers only the peers to which a tunnel of this node is up, and runs until ctx is
// done.
func (a *Agent) renewNodeLeases(ctx context.Context) {
	ticker := time.NewTicker(nodeLeaseInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		var errs []error
		for peer := range a.reachablePeers() {
			ctx, cancel := context.WithTimeout(ctx, nodeLeaseInterval/2)
			errs = append(errs, a.view.RenewNodeLeases(ctx, peer))
			cancel()
		}
		a.setProblem("Leases of virtual nodes", errors.Join(errs...))
	}
}

// reachablePeers returns the peers to which a tunnel of this node is up.
func (a *Agent) reachablePeers() map[string]bool {
	a.mu.Lock()
	s := a.snapshot
	local := localState{self: a.cfg.Node, holders: a.holders}
	a.mu.Unlock()

	peers := map[string]bool{}
	for _, p := range heldPaths(s, local) {
		if state, _ := a.prober.State(probe.Key{Peer: p.peer.Name, Slot: p.slot}); state.Up {
			peers[p.peer.Name] = true
		}
	}
	return peers
}
