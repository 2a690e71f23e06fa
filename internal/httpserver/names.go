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
	// helloWithin is how long a caller may take to say whom it wants.
	helloWithin = 5 * time.Second
	// acceptAgain is how long to wait when the machine gives no connection.
	acceptAgain = 100 * time.Millisecond
)

// ByName divides the connections of a listener between two servers, each with its certificate and limits: named gets those whose caller asks for
// name in TLS, others all the rest. A caller that knows an address alone asks for no name. The listener is closed with the later of the two.
func ByName(listener net.Listener, name string) (named, others net.Listener) {
	d := &divided{Listener: listener, name: name, open: 2}
	one, two := d.side(), d.side()
	go d.run(one, two)
	return one, two
}

type divided struct {
	net.Listener
	name string

	mu   sync.Mutex
	open int // guarded by mu; sides that are not closed
}

func (d *divided) side() *side {
	gone := make(chan struct{})
	return &side{divided: d, conns: make(chan net.Conn), gone: gone, end: sync.OnceFunc(func() { close(gone) })}
}

func (d *divided) run(named, others *side) {
	var undecided backlog
	for {
		conn, err := d.Accept()
		if errors.Is(err, net.ErrClosed) {
			named.end()
			others.end()
			return
		}
		if err != nil { // such as too many open files: it passes
			<-time.After(acceptAgain)
			continue
		}
		undecided.add(conn)
		go func() {
			defer undecided.remove(conn)
			asked, conn, err := helloOf(conn)
			switch {
			case err != nil:
				_ = conn.Close()
			case strings.EqualFold(asked, d.name):
				named.hand(conn)
			default:
				others.hand(conn)
			}
		}()
	}
}

// side is a listener that has a part of the connections.
type side struct {
	*divided
	conns chan net.Conn
	gone  chan struct{}
	end   func() // closes gone; may be called again
	once  sync.Once
}

func (s *side) hand(conn net.Conn) {
	select {
	case s.conns <- conn:
	case <-s.gone:
		_ = conn.Close()
	}
}

// Accept implements net.Listener.
func (s *side) Accept() (net.Conn, error) {
	select {
	case conn := <-s.conns:
		return conn, nil
	case <-s.gone:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (s *side) Close() error {
	var err error
	s.once.Do(func() {
		s.end()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.open--; s.open == 0 {
			err = s.Listener.Close()
		}
	})
	return err
}

// errHeard ends a handshake that only was to be listened to.
var errHeard = errors.New("heard")

// helloOf reads whom a caller asks for, and gives the connection back as if nothing had been read.
func helloOf(conn net.Conn) (name string, again net.Conn, err error) {
	heard := &hearing{Conn: conn}
	if err := conn.SetDeadline(time.Now().Add(helloWithin)); err != nil {
		return "", conn, err
	}
	err = tls.Server(heard, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		name = hello.ServerName
		return nil, errHeard
	}}).Handshake()
	if !errors.Is(err, errHeard) {
		return "", conn, err
	}
	return name, &begunConn{Conn: conn, first: heard.read.Bytes()}, conn.SetDeadline(time.Time{})
}

// hearing keeps what is read, and says nothing.
type hearing struct {
	net.Conn
	read bytes.Buffer
}

func (h *hearing) Read(p []byte) (int, error) {
	n, err := h.Conn.Read(p)
	h.read.Write(p[:n])
	return n, err
}

func (h *hearing) Write(p []byte) (int, error) { return len(p), nil }

// Cut ends a request that is being answered, so that its caller does not take for complete what it got: its connection too, unless others share
// that. Call it before the handler returns.
func Cut(w http.ResponseWriter, r *http.Request) {
	if conn, ok := r.Context().Value(connKey{}).(net.Conn); ok && r.ProtoMajor < 2 {
		if secure, ok := conn.(*tls.Conn); ok {
			conn = secure.NetConn() // which does not wait to say goodbye
		}
		_ = conn.Close()
		return
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0)) // resets the stream
}
