package httpserver

import (
	"net"
	"net/netip"
	"sync"
)

// limit applies the connection limits to a listener.
func (l Limits) limit(listener net.Listener) net.Listener {
	if l.MaxConns > 0 {
		listener = &fairListener{Listener: listener, slots: make(chan struct{}, l.MaxConns)}
	}
	if l.MaxConnsPerClient > 0 {
		listener = &perClientListener{Listener: listener, limit: l.MaxConnsPerClient, conns: map[netip.Addr]int{}}
	}
	return listener
}

// perClientListener closes new connections of a client that is at its limit, so that one client cannot block the
// kubelet's probes.
type perClientListener struct {
	net.Listener
	limit int

	mu    sync.Mutex
	conns map[netip.Addr]int // guarded by mu; open connections by client address
}

func (l *perClientListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		client := parseHost(conn.RemoteAddr().String())
		if l.acquire(client) {
			return &perClientConn{Conn: conn, release: sync.OnceFunc(func() { l.release(client) })}, nil
		}
		_ = conn.Close()
	}
}

func (l *perClientListener) acquire(client netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns[client] >= l.limit {
		return false
	}
	l.conns[client]++
	return true
}

func (l *perClientListener) release(client netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[client]--
	if l.conns[client] == 0 {
		delete(l.conns, client)
	}
}

type perClientConn struct {
	net.Conn
	release func()
}

func (c *perClientConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// parseHost returns the address in ADDRESS:PORT, or the zero Addr for anything else.
func parseHost(hostPort string) netip.Addr {
	addrPort, err := netip.ParseAddrPort(hostPort)
	if err != nil {
		return netip.Addr{}
	}
	return addrPort.Addr().Unmap()
}
