//go:build linux

package agent

import (
	"context"
	"net/netip"
	"time"

	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel"
)

// lostPeers are those whose Services are exchanged and whose pods are not reached: connections that wait for an answer from there are to go to other
// endpoints.
type lostPeers struct {
	since map[string]time.Time // belongs to the goroutine of passes; by name
	done  map[string]int       // likewise; how often their connections were forgotten
	todo  chan []netip.Prefix
}

func newLostPeers() *lostPeers {
	return &lostPeers{since: map[string]time.Time{}, done: map[string]int{}, todo: make(chan []netip.Prefix, 1)}
}

// forgetAfter are the times after a loss: connections begin to go there until every node knows of it.
func forgetAfter() []time.Duration { return []time.Duration{0, time.Second, 3 * time.Second} }

// look notes which peers are lost, and has connections forgotten that are due. It does not block.
func (l *lostPeers) look(s view.Snapshot, now time.Time) {
	var due []netip.Prefix
	for _, p := range s.Peers {
		if !p.Exchanges || !p.Lost {
			delete(l.since, p.Name)
			delete(l.done, p.Name)
			continue
		}
		if l.since[p.Name].IsZero() {
			l.since[p.Name] = now
		}
		if n := l.done[p.Name]; n < len(forgetAfter()) && now.Sub(l.since[p.Name]) >= forgetAfter()[n] {
			l.done[p.Name]++
			for _, r := range p.Remote {
				due = append(due, r.As)
			}
		}
	}
	if due == nil {
		return
	}
	select {
	case l.todo <- due:
	default: // the ones before are under way; the next time comes soon
	}
}

func (l *lostPeers) run(ctx context.Context, note func(error)) {
	for {
		select {
		case <-ctx.Done():
			return
		case ranges := <-l.todo:
			note(tunnel.ForgetAttempts(ranges))
		}
	}
}
