//go:build linux

package agent

import (
	"time"

	"github.com/spillway-dev/spillway/tunnel/endpoint"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

const (
	// sessionResetInterval is how often an unresponsive peer is removed from the device and added again, before backoff.
	sessionResetInterval = 900 * time.Millisecond
	// minSessionAge protects a session from a reset until the probes can have confirmed it. Another gateway of the peer
	// may have just taken over from the unresponsive one.
	minSessionAge = 2 * time.Second
	// A reset discards the handshake in flight, so at a fixed interval a path with a longer round trip would never come
	// up. After resetBackoffDelay, which covers a failover, both durations above grow by half of the further downtime, up
	// to maxResetBackoff.
	resetBackoffDelay = 3 * time.Second
	maxResetBackoff   = 3 * time.Second
)

// session decides when the WireGuard session of a path is reset, which starts a handshake at once. Nothing else
// recovers quickly after a restart of the side that knows no endpoint. It does no I/O.
type session struct {
	selected              endpoint.Selection // at the last step
	firstReset, lastReset time.Time          // since the path went down; zero while it is up
	lastUp                time.Time          // zero once the responder has reset the session
}

// step reports whether the session must be reset now, unless a handshake has completed after since.
func (s *session) step(now time.Time, selected endpoint.Selection, state probe.State, initiator bool) (since time.Time, reset bool) {
	previous := s.selected
	s.selected = selected

	if state.Up {
		s.lastUp = now
	}

	// The initiator's new gateway cannot reach a responder behind NAT, whose WireGuard would keep the dead session for 15 s.
	// So the responder resets it once, if the initiator has not done so in time.
	overdue := !s.lastUp.IsZero() && now.Sub(s.lastUp) >= resetBackoffDelay
	if overdue && !initiator && selected.Addr.IsValid() && selected.Transport == previous.Transport {
		since = s.lastUp
		s.lastUp = time.Time{}
		return since, true
	}

	// Only the initiator of the probes retries, because two sides would keep destroying each other's sessions.
	if state.Up || state.Undecided || !initiator {
		s.firstReset = time.Time{}
		s.lastReset = time.Time{}
		// After a reset this side sends over UDP at once, and packets in the relay do not make WireGuard roam back to it.
		return now, previous.Transport == endpoint.TLS && selected.Transport == endpoint.UDP
	}

	backoff := min(max(s.lastReset.Sub(s.firstReset)-resetBackoffDelay, 0)/2, maxResetBackoff)
	// WireGuard sends no handshake when its endpoint changes. The engine does for a peer's first endpoint.
	moved := previous.Addr.IsValid() && selected.Addr != previous.Addr
	if !moved && now.Sub(s.lastReset) < sessionResetInterval+backoff+4*state.RTT {
		return time.Time{}, false
	}
	if s.firstReset.IsZero() {
		s.firstReset = now
	}

	s.lastReset = now
	return now.Add(-minSessionAge - backoff), true
}

// syncSessions reports the probe results to the endpoint chooser, and resets the WireGuard sessions that are due.
func (a *Agent) syncSessions(localPaths []path) {
	sessions := map[probe.Key]session{}
	for _, p := range localPaths {
		key := probe.Key{Peer: p.peer.Name, Slot: p.slot}
		if !a.engine.HasDevice(p.slot) { // on a busy node, opening it takes seconds
			a.chooser.Postpone(endpoint.Key(key))
			continue
		}

		state, ok := a.prober.State(key)
		if !ok {
			continue
		}
		if !state.Undecided {
			a.chooser.Report(endpoint.Key(key), state.Up)
		}

		s := a.sessions[key]
		if since, reset := s.step(time.Now(), p.selected, state, isInitiator(a.snapshot.ClusterID, p.peer, p.slot)); reset {
			a.engine.Renew(key.Peer, key.Slot, since)
		}
		sessions[key] = s
	}
	a.sessions = sessions
}
