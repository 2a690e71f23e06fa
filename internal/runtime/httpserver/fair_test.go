package httpserver

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

// addressedConn is the server's end of a pipe, with a client address.
type addressedConn struct {
	net.Conn
	client byte
}

func (c addressedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.client)} }

// connect opens a connection from a client's address.
func (l *pipeListener) connect(t *testing.T, client byte) net.Conn {
	conn, server := net.Pipe()
	t.Cleanup(func() { _ = conn.Close() })
	l.conns <- addressedConn{server, client}
	return conn
}

// getsResponse reports whether a request on conn gets a response within a second of virtual time.
func getsResponse(conn net.Conn) bool {
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := io.WriteString(conn, "HEAD / HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
		return false
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: http.MethodHead})
	return err == nil && response.Body.Close() == nil
}

// servePipes runs a server with a number of slots in a synctest bubble.
func servePipes(t *testing.T, slots int) *pipeListener {
	listener := &pipeListener{conns: make(chan net.Conn)}
	go func() {
		_ = Run(t.Context(), listener, Config{Limits: Limits{MaxConns: slots}, Handler: http.NotFoundHandler(), Log: zap.NewNop()})
	}()
	return listener
}

// TestRun_FullServerAdmitsOtherClients: connections that occupy all slots and the backlog do not keep another client out.
func TestRun_FullServerAdmitsOtherClients(t *testing.T) {
	for name, row := range map[string]struct{ clients, each int }{
		"one client has all slots": {1, 4}, "and the backlog": {1, maxWaiting + 10}, "each slot has its own client": {4, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				listener := servePipes(t, 4)
				for n := range row.clients * row.each {
					listener.connect(t, byte(n%row.clients))
				}
				synctest.Wait()
				if !getsResponse(listener.connect(t, 100)) {
					t.Error("another client is not answered")
				}
			})
		})
	}
}

// TestRun_EvictsLongestIdle: a client loses its longest idle connections, and only down to an even share.
func TestRun_EvictsLongestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := servePipes(t, 4)
		var first []net.Conn
		for range 4 {
			first = append(first, listener.connect(t, 1))
		}

		for _, i := range []int{3, 1, 0, 2} {
			<-time.After(time.Second)
			getsResponse(first[i])
		}

		var got []bool
		for range 3 {
			got = append(got, getsResponse(listener.connect(t, 2)))
		}

		for _, conn := range first {
			got = append(got, getsResponse(conn))
		}

		if want := []bool{true, true, false, true, false, true, false}; !slices.Equal(got, want) {
			t.Errorf("three new and four old connections are answered %v, want %v", got, want)
		}
	})
}

// TestSplitBySNI_SilentClient: connections that send no ClientHello do not delay another client.
func TestSplitBySNI_SilentClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := &pipeListener{conns: make(chan net.Conn)}
		named, others := SplitBySNI(listener, "webhook")
		defer named.Close()
		defer others.Close()

		start := time.Now()
		for range maxWaiting + 10 {
			listener.connect(t, 1)
		}

		client := tls.Client(listener.connect(t, 2), &tls.Config{ServerName: "webhook"})
		go func() { _ = client.Handshake() }()
		if _, err := named.Accept(); err != nil || time.Since(start) > 0 {
			t.Errorf("accepted after %s: %v", time.Since(start), err)
		}
	})
}
