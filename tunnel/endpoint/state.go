//go:build linux

package endpoint

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// udpAttemptTimeout is how long one UDP candidate is tried. WireGuard restarts the handshake about every 2 s.
	udpAttemptTimeout = 3 * time.Second
	// tlsFallbackDelay is how long UDP is tried in total before falling back to TLS.
	tlsFallbackDelay = 5 * time.Second
	// tlsAttemptTimeout is longer than udpAttemptTimeout to allow for the TCP and TLS handshakes.
	tlsAttemptTimeout = 5 * time.Second
	// While TLS is in use, UDP is probed every udpProbeInterval, and no sooner than udpProbeInitialDelay after TLS came
	// up.
	udpProbeInterval     = 5 * time.Minute
	udpProbeInitialDelay = 10 * time.Second
)

// target is one address of a UDP candidate.
type target struct {
	name string // HOST:PORT as announced
	addr netip.AddrPort
}

// pathState is the state machine that selects the endpoint of one path. It does no I/O, and the caller passes in the
// time.
type pathState struct {
	udp []target // resolved candidates, in order of preference
	tls []string
	// hasUDP is true if there are UDP candidates, even if none has resolved yet.
	hasUDP bool

	up            bool
	peerInitiated bool // the path came up without any candidates
	onTLS         bool
	udpTarget     target    // the UDP candidate in use; zero: none yet
	relay         string    // the TLS candidate in use
	attemptStart  time.Time // when udpTarget or relay was selected, or the path went down
	udpStart      time.Time // when the current round of UDP attempts started
	nextProbe     time.Time // while up on TLS: when to probe UDP; zero while a probe runs
	lastProbe     time.Time // when the last UDP probe started
}

// setCandidates replaces the candidates. An endpoint that is up stays in use until it goes down, even if it is
// withdrawn.
func (s *pathState) setCandidates(now time.Time, udp []target, tls []string, hasUDP bool) {
	s.udp = udp
	s.tls = tls
	s.hasUDP = hasUDP
	if s.up && (s.peerInitiated || s.onTLS || s.udpTarget.addr.IsValid()) {
		return
	}
	s.reselect(now)
}

// reselect moves on from a candidate that is no longer announced.
func (s *pathState) reselect(now time.Time) {
	switch {
	case s.onTLS && !slices.Contains(s.tls, s.relay), s.udpStart.IsZero():
		s.startUDP(now)
	case !s.onTLS && !slices.Contains(s.udp, s.udpTarget):
		s.selectUDP(now, s.udp, 0)
	}
	s.step(now)
}

// setUp records whether the path carries traffic.
func (s *pathState) setUp(now time.Time, up bool) {
	if s.up == up {
		return
	}

	s.up = up
	s.peerInitiated = up && !s.hasUDP && len(s.tls) == 0
	switch {
	case !up:
		s.attemptStart = now
		s.udpStart = now
		s.reselect(now)
	case s.onTLS:
		s.nextProbe = now.Add(udpProbeInitialDelay)
		if earliest := s.lastProbe.Add(udpProbeInterval); !s.lastProbe.IsZero() && earliest.After(s.nextProbe) {
			s.nextProbe = earliest
		}
	}
}

// udpSelection returns the UDP candidate in use, or the zero value.
func (s *pathState) udpSelection() Selection {
	if s.onTLS || !s.udpTarget.addr.IsValid() {
		return Selection{}
	}
	return Selection{Addr: s.udpTarget.addr, Transport: UDP, Name: s.udpTarget.name}
}

// restartAttempt gives the current candidate its full time again, unless the path is up.
func (s *pathState) restartAttempt(now time.Time) {
	if !s.up {
		s.attemptStart = now
		s.udpStart = now
	}
}

// nextDeadline returns when step must be called again. Zero means not until an input changes.
func (s *pathState) nextDeadline() time.Time {
	switch {
	case s.up && s.onTLS && len(s.udp) > 0:
		return s.nextProbe
	case s.up:
		return time.Time{}
	case s.onTLS:
		return s.attemptStart.Add(tlsAttemptTimeout)
	case len(s.tls) > 0 && len(s.udp) > 1:
		return earlier(s.attemptStart.Add(udpAttemptTimeout), s.udpStart.Add(tlsFallbackDelay))
	case len(s.tls) > 0:
		return s.udpStart.Add(tlsFallbackDelay)
	case len(s.udp) > 1:
		return s.attemptStart.Add(udpAttemptTimeout)
	default:
		return time.Time{}
	}
}

// step advances the state machine. If it returns true, the caller must probe UDP and then call probeSucceeded or
// probeFailed.
func (s *pathState) step(now time.Time) (probeUDP bool) {
	switch {
	case s.up:
		if !s.onTLS || len(s.udp) == 0 || s.nextProbe.IsZero() || now.Before(s.nextProbe) {
			return false
		}
		s.nextProbe = time.Time{}
		s.lastProbe = now
		return true
	case s.onTLS:
		if now.Before(s.attemptStart.Add(tlsAttemptTimeout)) {
			return false
		}
		if i := slices.Index(s.tls, s.relay) + 1; i < len(s.tls) || !s.hasUDP {
			s.startTLS(now, i%max(len(s.tls), 1))
		} else {
			s.startUDP(now)
		}
	case len(s.tls) > 0 && (!s.hasUDP || !now.Before(s.udpStart.Add(tlsFallbackDelay))):
		s.startTLS(now, 0)
	case len(s.udp) > 1 && !now.Before(s.attemptStart.Add(udpAttemptTimeout)):
		s.selectUDP(now, s.udp, slices.Index(s.udp, s.udpTarget)+1)
	}

	return false
}

// startUDP starts a round of UDP attempts with the candidate after the one tried last.
func (s *pathState) startUDP(now time.Time) {
	s.onTLS = false
	s.relay = ""
	s.udpStart = now
	s.selectUDP(now, s.udp, slices.Index(s.udp, s.udpTarget)+1)
}

func (s *pathState) startTLS(now time.Time, i int) {
	if i >= len(s.tls) {
		return
	}
	s.onTLS = true
	s.relay = s.tls[i]
	s.attemptStart = now
}

func (s *pathState) selectUDP(now time.Time, udp []target, i int) {
	s.udpTarget = target{}
	s.attemptStart = now
	if len(udp) > 0 {
		s.udpTarget = udp[i%len(udp)]
	}
}

// probeSucceeded switches from TLS to the UDP target that answered a probe.
func (s *pathState) probeSucceeded(now time.Time, t target) {
	if s.up && s.onTLS {
		s.onTLS = false
		s.relay = ""
		s.udpTarget = t
		s.udpStart = now
		s.attemptStart = now
	}
}

// probeFailed schedules the next UDP probe.
func (s *pathState) probeFailed(now time.Time) {
	if s.up && s.onTLS {
		s.nextProbe = now.Add(udpProbeInterval)
	}
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
