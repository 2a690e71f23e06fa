package httpserver

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"
)

// recordTypeHandshake is the first byte of every TLS connection. No HTTP request starts with it.
const recordTypeHandshake = 0x16

// optionalTLSListener accepts both TLS and plain connections.
type optionalTLSListener struct {
	net.Listener
	config *tls.Config
}

func (l optionalTLSListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &optionalTLSConn{Conn: conn, config: l.config}, nil
}

// optionalTLSConn detects TLS from the first byte. It does so in the first Read, so that the server's header timeout
// applies.
type optionalTLSConn struct {
	net.Conn // the raw connection
	config   *tls.Config
	detected bool                     // used only by Read
	tlsConn  atomic.Pointer[tls.Conn] // nil for plain HTTP, and before the first Read
}

func (c *optionalTLSConn) Read(p []byte) (int, error) {
	if !c.detected && len(p) > 0 {
		n, err := c.Conn.Read(p[:1])
		if n == 0 {
			return n, err
		}
		c.detected = true
		if p[0] != recordTypeHandshake {
			return n, err
		}
		c.tlsConn.Store(tls.Server(&replayConn{Conn: c.Conn, buffered: []byte{recordTypeHandshake}}, c.config))
	}

	if tlsConn := c.tlsConn.Load(); tlsConn != nil {
		return tlsConn.Read(p)
	}
	return c.Conn.Read(p)
}

func (c *optionalTLSConn) Write(p []byte) (int, error) {
	if tlsConn := c.tlsConn.Load(); tlsConn != nil {
		return tlsConn.Write(p)
	}
	return c.Conn.Write(p)
}

func (c *optionalTLSConn) Close() error {
	if tlsConn := c.tlsConn.Load(); tlsConn != nil {
		return tlsConn.Close()
	}
	return c.Conn.Close()
}

// replayConn returns bytes that were already read before it reads from the connection.
type replayConn struct {
	net.Conn
	buffered []byte
}

func (c *replayConn) Read(p []byte) (int, error) {
	if len(c.buffered) > 0 {
		n := copy(p, c.buffered)
		c.buffered = c.buffered[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

// connKey is the context key of a request's connection.
type connKey struct{}

// IsTLS reports whether a request arrived over TLS.
func IsTLS(r *http.Request) bool {
	conn, ok := r.Context().Value(connKey{}).(*optionalTLSConn)
	return r.TLS != nil || (ok && conn.tlsConn.Load() != nil)
}
