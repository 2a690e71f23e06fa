//go:build linux

package relay

import (
	"net/netip"
)

// Session limits of a server. A gateway has one session per peer. The headroom is for unknown clients and for peers
// behind a shared NAT.
const (
	maxSessions                 = 1024
	maxUnauthenticated          = 128
	maxUnauthenticatedPerSource = 8
)

// sessionLimiter enforces the session limits. It is not safe for concurrent use.
type sessionLimiter struct {
	sessions        int
	unauthenticated int
	bySource        map[netip.Prefix]int // unauthenticated sessions
}

// sourcePrefix returns the prefix that counts as one client: an IPv4 address, or a /64, which one IPv6 host may use in
// full.
func sourcePrefix(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	if a.Is4() {
		return netip.PrefixFrom(a, 32)
	}
	p, _ := a.Prefix(64) // cannot fail for IPv6
	return p
}

// tryAcquire admits a new, unauthenticated session if the limits allow it.
func (l *sessionLimiter) tryAcquire(from netip.Prefix) bool {
	if l.sessions >= maxSessions || l.unauthenticated >= maxUnauthenticated || l.bySource[from] >= maxUnauthenticatedPerSource {
		return false
	}
	l.sessions++
	l.unauthenticated++
	l.bySource[from]++
	return true
}

// markAuthenticated stops counting a session as unauthenticated.
func (l *sessionLimiter) markAuthenticated(from netip.Prefix) {
	l.unauthenticated--
	l.bySource[from]--
	if l.bySource[from] == 0 {
		delete(l.bySource, from)
	}
}

// release removes a session.
func (l *sessionLimiter) release(from netip.Prefix, authenticated bool) {
	if !authenticated {
		l.markAuthenticated(from)
	}
	l.sessions--
}
