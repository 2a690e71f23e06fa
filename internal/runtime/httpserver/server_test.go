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

	"github.com/spillway-dev/spillway/internal/runtime/recovery/recoverytest"
)

// testTimeout bounds operations that should finish immediately.
const testTimeout = 30 * time.Second

// run serves c on a free loopback port until the test ends, and returns the address.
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
		case <-time.After(testTimeout):
			t.Error("the server did not stop")
		}
	})
	return listener.Addr().String()
}

func client() *http.Client {
	return &http.Client{Timeout: testTimeout, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true, DisableKeepAlives: true,
	}}
}

// get returns the status and the body of a response.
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

// dial opens a TCP connection that is closed when the test ends.
func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{Timeout: testTimeout}).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	return conn
}

// One port serves both, and handlers can tell them apart.
func TestRun_PlainAndTLS(t *testing.T) {
	config, err := SelfSigned()
	if err != nil {
		t.Fatal(err)
	}

	addr := run(t, Config{TLS: config, AllowPlainHTTP: true, Limits: SmallLimits(),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = fmt.Fprint(w, IsTLS(r))
		})})
	for scheme, want := range map[string]string{"http": "false", "https": "true"} {
		t.Run(scheme, func(t *testing.T) {
			if status, text := get(t, scheme+"://"+addr, nil); status != http.StatusOK || text != want {
				t.Errorf("%s: %d, encrypted: %s", scheme, status, text)
			}
		})
	}
}

func TestRun_ExcessConnectionsWait(t *testing.T) {
	addr := run(t, Config{Limits: Limits{MaxConns: 2}, Handler: http.NotFoundHandler()})
	first := dial(t, addr)
	_ = dial(t, addr)
	answered := make(chan error, 1)

	waiting := dial(t, addr)
	if _, err := io.WriteString(waiting, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		t.Fatal(err)
	}

	go func() {
		_, err := waiting.Read(make([]byte, 1))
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

// Connections beyond the limit are closed until the client closes an earlier one.
func TestRun_LimitsConnectionsPerClient(t *testing.T) {
	addr := run(t, Config{Limits: Limits{MaxConns: 8, MaxConnsPerClient: 1}, Handler: http.NotFoundHandler()})
	first := dial(t, addr)
	if _, err := dial(t, addr).Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a second connection of one address was not closed: %v", err)
	}

	_ = first.Close()
	for deadline := time.Now().Add(testTimeout); ; {
		conn := dial(t, addr)
		_, _ = io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("no connection after the first was closed")
		}
	}
}

func TestRun_ClosesStalledConnections(t *testing.T) {
	config, err := SelfSigned()
	if err != nil {
		t.Fatal(err)
	}

	limits := Limits{ReadHeaderTimeout: 50 * time.Millisecond, ReadTimeout: 50 * time.Millisecond, IdleTimeout: 50 * time.Millisecond}
	addr := run(t, Config{TLS: config, AllowPlainHTTP: true, Limits: limits, Handler: http.NotFoundHandler()})
	for name, data := range map[string]string{
		"nothing": "", "partial handshake": "\x16\x03", "partial header": "GET / HT",
		"no body":           "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n",
		"no second request": "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			conn := dial(t, addr)
			if _, err := io.WriteString(conn, data); err != nil {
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

// The read timeout must not cancel a slow handler: standby replicas hold a request open until the leader's term ends.
func TestRun_LongResponses(t *testing.T) {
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
			_ = Run(t.Context(), listener, Config{Limits: Limits{ReadTimeout: time.Second}, Handler: handler, Log: zap.NewNop()})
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
			t.Errorf("the request was cancelled: %d", response.StatusCode)
		}
	})
}

// In-flight requests finish if there is a shutdown timeout, and are aborted otherwise.
func TestRun_Shutdown(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"graceful": testTimeout, "immediate": 0} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				cancel()
				var finished <-chan time.Time // nil if the request is to be aborted
				if timeout > 0 {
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

			if err := Run(ctx, listener, Config{Handler: handler, ShutdownTimeout: timeout, Log: zap.NewNop()}); err != nil {
				t.Error(err)
			}
			if err := <-answered; (err == nil) != (timeout > 0) {
				t.Errorf("the in-flight request got %v", err)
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

			addr := run(t, Config{Handler: mux, Log: recoverytest.Expect(t, row.reported)})
			if response, err := client().Get("http://" + addr + "/panic"); err == nil {
				_ = response.Body.Close()
				t.Errorf("status %d, want an aborted response", response.StatusCode)
			}
			if status, _ := get(t, "http://"+addr, nil); status != http.StatusNotFound {
				t.Errorf("the next request got status %d", status)
			}
		})
	}
}

func TestRun_ReturnsListenerError(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = listener.Close()
	if err := Run(t.Context(), listener, Config{Handler: http.NotFoundHandler(), Log: zap.NewNop()}); err == nil {
		t.Error("no error for a closed listener")
	}
}
