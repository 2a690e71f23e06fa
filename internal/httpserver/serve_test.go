package httpserver

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/recovery/recoverytest"
)

// within bounds what is to happen at once.
const within = 30 * time.Second

// run serves c on a free loopback port until the test ends, and gives the address.
func run(t *testing.T, c Config) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c.Log = cmp.Or(c.Log, zap.NewNop())
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, listener, c) }()
	t.Cleanup(func() {
		cancel()
		select {
		case err := <-ended:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(within):
			t.Error("the server does not end")
		}
	})
	return listener.Addr().String()
}

func client() *http.Client {
	return &http.Client{Timeout: within, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true, DisableKeepAlives: true,
	}}
}

// get gives the status and the text of an answer.
func get(t *testing.T, url string, header http.Header) (int, string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header = header
	response, err := client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
}

// dial opens a connection that says nothing.
func dial(t *testing.T, at string) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{Timeout: within}).DialContext(t.Context(), "tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(within)); err != nil {
		t.Fatal(err)
	}
	return conn
}

// TestRun_PlainAndTLS: one port has both, and handlers know which.
func TestRun_PlainAndTLS(t *testing.T) {
	config, err := SelfSigned()
	if err != nil {
		t.Fatal(err)
	}
	at := run(t, Config{TLS: config, Plain: true, Limits: Small(), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, encrypted(r))
	})})
	for scheme, want := range map[string]string{"http": "false", "https": "true"} {
		if status, text := get(t, scheme+"://"+at, nil); status != http.StatusOK || text != want {
			t.Errorf("%s: %d, encrypted: %s", scheme, status, text)
		}
	}
}

// TestRun_TooManyWait: who comes when all connections are taken is answered when one ends.
func TestRun_TooManyWait(t *testing.T) {
	at := run(t, Config{Limits: Limits{Connections: 2}, Handler: http.NotFoundHandler()})
	first, _ := dial(t, at), dial(t, at)
	answered := make(chan error, 1)
	waits := dial(t, at)
	if _, err := io.WriteString(waits, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	go func() {
		_, err := waits.Read(make([]byte, 1))
		answered <- err
	}()
	select {
	case <-answered:
		t.Fatal("a third connection was answered")
	case <-time.After(200 * time.Millisecond):
	}
	_ = first.Close()
	if err := <-answered; err != nil {
		t.Errorf("the third connection was not answered after the first had ended: %v", err)
	}
}

// TestRun_OneCallerDoesNotHaveAll: connections beyond its part are closed, and it gets new ones when it gives some back.
func TestRun_OneCallerDoesNotHaveAll(t *testing.T) {
	at := run(t, Config{Limits: Limits{Connections: 8, PerCaller: 1}, Handler: http.NotFoundHandler()})
	first := dial(t, at)
	if _, err := dial(t, at).Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a second connection of one address was not closed: %v", err)
	}
	_ = first.Close()
	for deadline := time.Now().Add(within); ; {
		conn := dial(t, at)
		_, _ = io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("no connection after the first was closed")
		}
	}
}

// TestRun_SilentCallersGo: with TLS and without, and also those who stop half-way.
func TestRun_SilentCallersGo(t *testing.T) {
	config, err := SelfSigned()
	if err != nil {
		t.Fatal(err)
	}
	limits := Limits{Header: 50 * time.Millisecond, Read: 50 * time.Millisecond, Idle: 50 * time.Millisecond}
	at := run(t, Config{TLS: config, Plain: true, Limits: limits, Handler: http.NotFoundHandler()})
	for name, says := range map[string]string{
		"nothing": "", "a begun handshake": "\x16\x03", "a begun header": "GET / HT", "no body": "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n",
		"no second request": "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			conn := dial(t, at)
			if _, err := io.WriteString(conn, says); err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, conn); err != nil {
				t.Errorf("the connection was not closed: %v", err)
			}
		})
	}
}

// pipeListener is a [net.Listener] for connections in memory.
type pipeListener struct {
	conns chan net.Conn
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.conns) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// TestRun_LongAnswers: an answer may take longer than reading a request, and its caller counts as being there: replicas wait for the end of a term.
func TestRun_LongAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-r.Context().Done():
				w.WriteHeader(http.StatusGone)
			case <-time.After(time.Hour):
			}
		})
		listener := &pipeListener{conns: make(chan net.Conn)}
		go func() {
			_ = Run(t.Context(), listener, Config{Limits: Limits{Read: time.Second}, Handler: handler, Log: zap.NewNop()})
		}()
		conn, server := net.Pipe()
		defer conn.Close()
		listener.conns <- server
		if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			t.Errorf("the request ended before its answer: %d", response.StatusCode)
		}
	})
}

// TestRun_Ends: requests under way end first where they may, and are cut off elsewhere.
func TestRun_Ends(t *testing.T) {
	for name, leave := range map[string]time.Duration{"with patience": within, "at once": 0} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				cancel()
				var finished <-chan time.Time // a request that is to be cut off never finishes
				if leave > 0 {
					finished = time.After(100 * time.Millisecond)
				}
				select {
				case <-r.Context().Done():
				case <-finished:
				}
			})
			answered := make(chan error, 1)
			go func() {
				response, err := client().Get("http://" + listener.Addr().String())
				if err == nil {
					_ = response.Body.Close()
				}
				answered <- err
			}()
			if err := Run(ctx, listener, Config{Handler: handler, Leave: leave, Log: zap.NewNop()}); err != nil {
				t.Error(err)
			}
			if err := <-answered; (err == nil) != (leave > 0) {
				t.Errorf("the request under way got %v", err)
			}
		})
	}
}

// TestRun_Panics: a panic aborts its response, and is reported unless the handler asked for the abort.
func TestRun_Panics(t *testing.T) {
	for name, row := range map[string]struct {
		value    any
		reported int
	}{"a bug": {"bug", 1}, "a deliberate abort": {http.ErrAbortHandler, 0}} {
		t.Run(name, func(t *testing.T) {
			mux := http.NewServeMux()
			mux.HandleFunc("/panic", func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.WriteString(w, "partial")
				panic(row.value)
			})
			at := run(t, Config{Handler: mux, Log: recoverytest.Expect(t, row.reported)})
			if response, err := client().Get("http://" + at + "/panic"); err == nil {
				_ = response.Body.Close()
				t.Errorf("status %d, want an aborted response", response.StatusCode)
			}
			if status, _ := get(t, "http://"+at, nil); status != http.StatusNotFound {
				t.Errorf("the next request got status %d", status)
			}
		})
	}
}

// TestRun_EndsByItself: who cannot answer any more says so.
func TestRun_EndsByItself(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = listener.Close()
	if err := Run(t.Context(), listener, Config{Handler: http.NotFoundHandler(), Log: zap.NewNop()}); err == nil {
		t.Error("no error although nobody is answered")
	}
}
