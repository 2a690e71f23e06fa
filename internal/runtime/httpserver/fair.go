package httpserver

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxWaiting is how many accepted connections may wait for a server.
	maxWaiting = 1024
	// evictAfter is how long a connection waits for a free slot before it takes the slot of another client's connection.
	evictAfter = 100 * time.Millisecond
	// slotTimeout is how long a connection waits for a slot at most.
	slotTimeout = 10 * time.Second
)

// connSet holds connections by client address, oldest first. Not safe for concurrent use.
type connSet struct {
	byClient map[netip.Addr][]net.Conn
	size     int
}

func clientOf(conn net.Conn) netip.Addr { return parseHost(conn.RemoteAddr().String()) }

func (s *connSet) add(conn net.Conn) {
	if s.byClient == nil {
		s.byClient = map[netip.Addr][]net.Conn{}
	}
	client := clientOf(conn)
	s.byClient[client] = append(s.byClient[client], conn)
	s.size++
}

// remove reports whether conn was in the set.
func (s *connSet) remove(conn net.Conn) bool {
	client := clientOf(conn)
	i := slices.Index(s.byClient[client], conn)
	if i < 0 {
		return false
	}

	s.byClient[client] = slices.Delete(s.byClient[client], i, i+1)
	if len(s.byClient[client]) == 0 {
		delete(s.byClient, client)
	}

	s.size--
	return true
}

// largest returns the connections of a client that has the most.
func (s *connSet) largest() []net.Conn {
	var out []net.Conn
	for _, conns := range s.byClient {
		if len(conns) > len(out) {
			out = conns
		}
	}
	return out
}

// backlog holds accepted connections that are not served yet. Unlike the kernel's backlog, it overflows at the cost of
// the client with the most connections in it. Safe for concurrent use.
type backlog struct {
	mu    sync.Mutex
	conns connSet // guarded by mu
}

// add closes a connection if there are more than maxWaiting.
func (b *backlog) add(conn net.Conn) {
	var victim net.Conn
	b.mu.Lock()
	if b.conns.size >= maxWaiting {
		victim = b.conns.largest()[0]
		b.conns.remove(victim)
	}

	b.conns.add(conn)
	b.mu.Unlock()

	if victim != nil {
		_ = victim.Close()
	}
}

func (b *backlog) remove(conn net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns.remove(conn)
}

// fairListener limits how many connections are served at a time, and shares the slots among client addresses. One
// client may use all slots while no other needs one. A connection waits for its slot in its first Read, so that it does
// not delay Accept.
type fairListener struct {
	net.Listener
	slots   chan struct{} // has one element for each served connection
	waiting backlog

	mu     sync.Mutex
	served connSet // guarded by mu; of *fairConn
}

func (l *fairListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	c := &fairConn{Conn: conn, listener: l, closed: make(chan struct{})}
	c.markClosed = sync.OnceFunc(func() { close(c.closed) })
	c.touch()
	select {
	case l.slots <- struct{}{}:
		c.admitted = func() bool { return true }
		l.markServed(c)
	default:
		c.admitted = sync.OnceValue(func() bool { return l.admit(c) })
		l.waiting.add(c)
	}

	return c, nil
}

func (l *fairListener) markServed(c *fairConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.served.add(c)
}

// admit waits until c has a slot, and reports whether it got one.
func (l *fairListener) admit(c *fairConn) bool {
	defer l.waiting.remove(c)
	if !l.acquire(c) {
		return false
	}

	select {
	case <-c.closed: // Close may have run before c had the slot
		l.release(c)
		return false
	default:
		return true
	}
}

func (l *fairListener) acquire(c *fairConn) bool {
	retry := time.NewTicker(evictAfter)
	defer retry.Stop()

	for range slotTimeout / evictAfter {
		select {
		case l.slots <- struct{}{}:
			l.markServed(c)
			return true
		case <-c.closed:
			return false
		case <-retry.C:
		}

		if victim := l.takeOver(c); victim != nil {
			_ = victim.Close()
			return true
		}
	}

	return false
}

// takeOver gives c the slot of the longest idle connection of the client that has the most, and returns that
// connection. It returns nil if the slots would not be shared more evenly then. A client without a connection always
// gets one.
func (l *fairListener) takeOver(c *fairConn) net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()

	own := len(l.served.byClient[clientOf(c)])
	largest := l.served.largest()
	if l.served.size < cap(l.slots) || (own > 0 && len(largest) <= own+1) {
		return nil
	}

	victim := slices.MinFunc(largest, func(a, b net.Conn) int {
		return cmp.Compare(a.(*fairConn).lastUsed.Load(), b.(*fairConn).lastUsed.Load())
	})
	l.served.remove(victim)
	l.served.add(c)
	return victim
}

func (l *fairListener) release(c *fairConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.served.remove(c) {
		<-l.slots
	}
}

type fairConn struct {
	net.Conn
	listener   *fairListener
	admitted   func() bool
	closed     chan struct{}
	markClosed func()
	lastUsed   atomic.Int64 // Unix nanoseconds
}

func (c *fairConn) touch() { c.lastUsed.Store(time.Now().UnixNano()) }

func (c *fairConn) Read(p []byte) (int, error) {
	if !c.admitted() {
		_ = c.Close() // no error response is written without a slot
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(p)
	c.touch()
	return n, err
}

func (c *fairConn) Write(p []byte) (int, error) {
	c.touch()
	return c.Conn.Write(p)
}

func (c *fairConn) Close() error {
	c.markClosed()
	c.listener.waiting.remove(c)
	c.listener.release(c)
	return c.Conn.Close()
}
