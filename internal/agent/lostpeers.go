//go:build linux

package agent

import (
	"context"
	"net/netip"
	"time"

	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel"
)

// lostPeers tracks the unreachable peers with which Services are exchanged. It deletes the conntrack entries of pending
// connections to them, so that retransmissions go to other endpoints.
type lostPeers struct {
	since   map[string]time.Time // by peer; owned by the reconcile loop
	flushes map[string]int       // number of flushes by peer; owned by the reconcile loop
	queue   chan []netip.Prefix
}

func newLostPeers() *lostPeers {
	return &lostPeers{since: map[string]time.Time{}, flushes: map[string]int{}, queue: make(chan []netip.Prefix, 1)}
}

// flushDelays are the times after a loss at which pending connections are flushed. New connections keep going to the
// peer until every node knows of the loss.
func flushDelays() []time.Duration { return []time.Duration{0, time.Second, 3 * time.Second} }

// update records which peers are lost, and queues the flushes that are due. It does not block.
func (l *lostPeers) update(s view.Snapshot, now time.Time) {
	var due []netip.Prefix
	for _, p := range s.Peers {
		if !p.Exchanges || !p.Lost {
			delete(l.since, p.Name)
			delete(l.flushes, p.Name)
			continue
		}
		if l.since[p.Name].IsZero() {
			l.since[p.Name] = now
		}

		if n := l.flushes[p.Name]; n < len(flushDelays()) && now.Sub(l.since[p.Name]) >= flushDelays()[n] {
			l.flushes[p.Name]++
			for _, r := range p.Remote {
				due = append(due, r.As)
			}
		}
	}

	if due == nil {
		return
	}

	select {
	case l.queue <- due:
	default: // a flush is already queued, and another is due soon
	}
}

func (l *lostPeers) run(ctx context.Context, setProblem func(error)) {
	for {
		select {
		case <-ctx.Done():
			return
		case cidrs := <-l.queue:
			setProblem(tunnel.DeletePendingConnections(cidrs))
		}
	}
}
