package httpserver

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"
)

// handshake is the first byte of every connection with TLS, and of none with HTTP.
const handshake = 0x16

// bothListener has connections with TLS and without.
type bothListener struct {
	net.Listener
	config *tls.Config
}

func (l bothListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &bothConn{Conn: conn, config: l.config}, nil
}

// bothConn is with TLS or without, as its first byte says. That is looked at when the server reads, within the time for the headers.
type bothConn struct {
	net.Conn // as it was accepted
	config   *tls.Config
	begun    bool                     // belongs to Read
	secure   atomic.Pointer[tls.Conn] // nil: without TLS, or not begun
}

func (c *bothConn) Read(p []byte) (int, error) {
	if !c.begun && len(p) > 0 {
		n, err := c.Conn.Read(p[:1])
		if n == 0 {
			return n, err
		}
		c.begun = true
		if p[0] != handshake {
			return n, err
		}
		c.secure.Store(tls.Server(&begunConn{Conn: c.Conn, first: []byte{handshake}}, c.config))
	}
	if secure := c.secure.Load(); secure != nil {
		return secure.Read(p)
	}
	return c.Conn.Read(p)
}

func (c *bothConn) Write(p []byte) (int, error) {
	if secure := c.secure.Load(); secure != nil {
		return secure.Write(p)
	}
	return c.Conn.Write(p)
}

func (c *bothConn) Close() error {
	if secure := c.secure.Load(); secure != nil {
		return secure.Close()
	}
	return c.Conn.Close()
}

// begunConn gives again what was read of it.
type begunConn struct {
	net.Conn
	first []byte
}

func (c *begunConn) Read(p []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

// connKey is where the context of a request has its connection.
type connKey struct{}

// encrypted says whether a request came with TLS.
func encrypted(r *http.Request) bool {
	conn, ok := r.Context().Value(connKey{}).(*bothConn)
	return r.TLS != nil || ok && conn.secure.Load() != nil
}
