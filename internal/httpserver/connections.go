package httpserver

import (
	"net"
	"net/netip"
	"sync"
)

// limit has callers wait for connections, and one address not have them all.
func (l Limits) limit(listener net.Listener) net.Listener {
	if l.Connections > 0 {
		listener = &fairListener{Listener: listener, slots: make(chan struct{}, l.Connections)}
	}
	if l.PerCaller > 0 {
		listener = &sharedListener{Listener: listener, most: l.PerCaller, from: map[netip.Addr]int{}}
	}
	return listener
}

// sharedListener closes connections of an address that has enough: whoever holds some for long does not keep a kubelet from asking whether
// this process lives.
type sharedListener struct {
	net.Listener
	most int

	mu   sync.Mutex
	from map[netip.Addr]int // guarded by mu; open connections, by who has them
}

func (l *sharedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		who := addressOf(conn.RemoteAddr().String())
		if l.take(who) {
			return &sharedConn{Conn: conn, letGo: sync.OnceFunc(func() { l.letGo(who) })}, nil
		}
		_ = conn.Close()
	}
}

func (l *sharedListener) take(who netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.from[who] >= l.most {
		return false
	}
	l.from[who]++
	return true
}

func (l *sharedListener) letGo(who netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.from[who]--; l.from[who] == 0 {
		delete(l.from, who)
	}
}

type sharedConn struct {
	net.Conn
	letGo func()
}

func (c *sharedConn) Close() error {
	defer c.letGo()
	return c.Conn.Close()
}

// addressOf is the address of ADDRESS:PORT; not valid for anything else.
func addressOf(hostPort string) netip.Addr {
	at, err := netip.ParseAddrPort(hostPort)
	if err != nil {
		return netip.Addr{}
	}
	return at.Addr().Unmap()
}
