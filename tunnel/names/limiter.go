//go:build linux

package names

import (
	"net"
	"net/netip"
	"sync"
)

// Concurrency limits. The per-source limits keep one pod from starving the others.
const (
	maxQueries              = 4096
	maxQueriesPerSource     = 64
	maxConnections          = 2048
	maxConnectionsPerSource = 32
)

// limiter bounds concurrent work, in total and per source address.
type limiter struct {
	maxTotal, maxPerSource int

	mu       sync.Mutex
	total    int                // guarded by mu
	bySource map[netip.Addr]int // guarded by mu
}

func newLimiter(maxTotal, maxPerSource int) *limiter {
	return &limiter{maxTotal: maxTotal, maxPerSource: maxPerSource, bySource: map[netip.Addr]int{}}
}

// tryAcquire reports whether the source is within the limits. If so, the caller must call release.
func (l *limiter) tryAcquire(from netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total >= l.maxTotal || l.bySource[from] >= l.maxPerSource {
		return false
	}
	l.total++
	l.bySource[from]++
	return true
}

func (l *limiter) release(from netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	l.bySource[from]--
	if l.bySource[from] == 0 {
		delete(l.bySource, from)
	}
}

// limitedListener closes connections that exceed the limits.
type limitedListener struct {
	net.Listener
	limiter *limiter
}

func (l limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from := sourceOf(conn.RemoteAddr())
		if l.limiter.tryAcquire(from) {
			return &limitedConn{Conn: conn, release: sync.OnceFunc(func() { l.limiter.release(from) })}, nil
		}
		_ = conn.Close()
	}
}

// limitedConn releases its share of the limiter when it is closed.
type limitedConn struct {
	net.Conn
	release func()
}

func (c *limitedConn) Close() error {
	c.release()
	return c.Conn.Close()
}
