package httpserver

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// clientHelloTimeout is how long a client may take to send its ClientHello.
	clientHelloTimeout = 5 * time.Second
	acceptRetryDelay   = 100 * time.Millisecond
)

// SplitBySNI splits a listener between two servers, so that each can have its own certificate and limits. named gets
// the TLS connections with the given server name, and others gets the rest, including those of clients that dial an IP
// address. listener is closed when both are closed.
func SplitBySNI(listener net.Listener, name string) (named, others net.Listener) {
	r := &sniRouter{Listener: listener, name: name, open: 2}
	one := r.newListener()
	two := r.newListener()
	go r.run(one, two)
	return one, two
}

type sniRouter struct {
	net.Listener
	name string

	mu   sync.Mutex
	open int // guarded by mu; the number of open sniListeners
}

func (r *sniRouter) newListener() *sniListener {
	closed := make(chan struct{})
	return &sniListener{sniRouter: r, conns: make(chan net.Conn), closed: closed, markClosed: sync.OnceFunc(func() { close(closed) })}
}

func (r *sniRouter) run(named, others *sniListener) {
	var undecided backlog
	for {
		conn, err := r.Accept()
		if errors.Is(err, net.ErrClosed) {
			named.markClosed()
			others.markClosed()
			return
		}
		if err != nil { // transient, such as too many open files
			<-time.After(acceptRetryDelay)
			continue
		}

		undecided.add(conn)
		go func() {
			defer undecided.remove(conn)
			serverName, conn, err := peekServerName(conn)
			switch {
			case err != nil:
				_ = conn.Close()
			case strings.EqualFold(serverName, r.name):
				named.deliver(conn)
			default:
				others.deliver(conn)
			}
		}()
	}
}

// sniListener accepts the connections that an sniRouter passes to it.
type sniListener struct {
	*sniRouter
	conns      chan net.Conn
	closed     chan struct{}
	markClosed func() // idempotent
	once       sync.Once
}

func (l *sniListener) deliver(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close()
	}
}

// Accept implements net.Listener.
func (l *sniListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *sniListener) Close() error {
	var err error
	l.once.Do(func() {
		l.markClosed()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.open--
		if l.open == 0 {
			err = l.Listener.Close()
		}
	})
	return err
}

// errHelloRead aborts a handshake after the ClientHello.
var errHelloRead = errors.New("ClientHello was read")

// peekServerName returns the server name in the ClientHello, and a connection that replays the bytes that were read.
func peekServerName(conn net.Conn) (name string, replay net.Conn, err error) {
	recorder := &recordingConn{Conn: conn}
	if err := conn.SetDeadline(time.Now().Add(clientHelloTimeout)); err != nil {
		return "", conn, err
	}

	err = tls.Server(recorder, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		name = hello.ServerName
		return nil, errHelloRead
	}}).Handshake()
	if !errors.Is(err, errHelloRead) {
		return "", conn, err
	}
	return name, &replayConn{Conn: conn, buffered: recorder.read.Bytes()}, conn.SetDeadline(time.Time{})
}

// recordingConn records reads and discards writes.
type recordingConn struct {
	net.Conn
	read bytes.Buffer
}

func (c *recordingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read.Write(p[:n])
	return n, err
}

func (c *recordingConn) Write(p []byte) (int, error) { return len(p), nil }

// Abort aborts a response, so that the client does not mistake it for complete. It closes an HTTP/1 connection, or
// resets an HTTP/2 stream. Call it before the handler returns.
func Abort(w http.ResponseWriter, r *http.Request) {
	if conn, ok := r.Context().Value(connKey{}).(net.Conn); ok && r.ProtoMajor < 2 {
		if tlsConn, ok := conn.(*tls.Conn); ok {
			conn = tlsConn.NetConn() // skip close_notify, which can block
		}
		_ = conn.Close()
		return
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0)) // resets the stream
}
