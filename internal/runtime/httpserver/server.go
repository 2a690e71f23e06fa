// Package httpserver runs the HTTP servers of Spillway's programs, with timeouts and connection limits.
//
//	err := httpserver.Run(ctx, listener, httpserver.Config{Handler: mux, Limits: httpserver.SmallLimits(), Log: log})
package httpserver

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

// Limits bound the resources that clients can use. Zero means no limit.
type Limits struct {
	// The timeouts are as in http.Server. ReadHeaderTimeout includes the TLS handshake.
	ReadHeaderTimeout, ReadTimeout, WriteTimeout, IdleTimeout time.Duration
	// BodyTimeout limits the time from a request's headers to the end of its body. Unlike ReadTimeout, it does not
	// include the time that a new connection waits for its first request.
	BodyTimeout time.Duration
	// MaxHeaderBytes limits the request headers. Zero means 1 MiB.
	MaxHeaderBytes int
	// MaxConns limits the connections that are served concurrently. Others wait, or evict the longest idle connection
	// of a client that has more than its share. MaxConnsPerClient limits the connections of one address, including
	// waiting ones. Further connections are closed.
	MaxConns, MaxConnsPerClient int
}

// SmallLimits returns limits for health and metrics servers, which get small requests from few clients.
func SmallLimits() Limits {
	return Limits{
		ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 5 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute,
		MaxHeaderBytes: 64 << 10, MaxConns: 64, MaxConnsPerClient: 16,
	}
}

// Config configures a server.
type Config struct {
	Handler http.Handler
	Limits
	// TLS is nil for plain HTTP.
	TLS *tls.Config
	// AllowPlainHTTP also accepts plain HTTP on the TLS port.
	AllowPlainHTTP bool
	// ShutdownTimeout is how long in-flight requests may take on shutdown. Zero aborts them.
	ShutdownTimeout time.Duration
	// BaseContext is the parent of all request contexts. If it is nil, they are cancelled only with their connections.
	BaseContext context.Context
	// Log receives connection errors at Level.
	Log   *zap.Logger
	Level zapcore.Level
}

// Run serves until ctx is done, and closes the listener. It returns nil once all connections except hijacked ones are
// closed, or an error if the server stops for another reason.
func Run(ctx context.Context, listener net.Listener, c Config) error {
	defer func() { _ = listener.Close() }() // needed only if the server fails to start
	server, err := c.server()
	if err != nil {
		return err
	}

	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		c.shutdown(ctx, server)
	})

	limited := c.limit(listener)
	switch {
	case c.TLS == nil:
		err = server.Serve(limited)
	case c.AllowPlainHTTP:
		err = server.Serve(optionalTLSListener{limited, c.TLS})
	default:
		err = server.ServeTLS(limited, "", "")
	}

	if stop() {
		_ = server.Close()
		return fmt.Errorf("serve %s: %w", listener.Addr(), err)
	}

	<-stopped
	return nil
}

func (c Config) server() (*http.Server, error) {
	errorLog, err := zap.NewStdLogAt(c.Log, c.Level)
	if err != nil {
		return nil, fmt.Errorf("create HTTP error logger: %w", err)
	}

	handler := c.Handler
	if c.BodyTimeout > 0 {
		handler = withBodyTimeout(handler, c.BodyTimeout)
	}

	server := &http.Server{
		Handler: withPanicRecovery(handler, c.Log), ErrorLog: errorLog, TLSConfig: c.TLS, MaxHeaderBytes: c.MaxHeaderBytes,
		ReadHeaderTimeout: c.ReadHeaderTimeout, ReadTimeout: c.ReadTimeout, WriteTimeout: c.WriteTimeout, IdleTimeout: c.IdleTimeout,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, conn)
		},
	}

	if c.BaseContext != nil {
		server.BaseContext = func(net.Listener) context.Context { return c.BaseContext }
	}
	return server, nil
}

// withBodyTimeout sets the read deadline of each request that has a body. Without a body, net/http already reads the
// connection to detect a disconnect, and a deadline would cancel the request's context.
func withBodyTimeout(next http.Handler, timeout time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body != http.NoBody {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(timeout)) // fails only if the connection is closed
		}
		next.ServeHTTP(w, r)
	})
}

// withPanicRecovery reports a panic of next, and then aborts the response, so that the client does not mistake a
// partial one for complete. A panic with [http.ErrAbortHandler] is deliberate and is not reported.
func withPanicRecovery(next http.Handler, log *zap.Logger) http.Handler {
	reporter := recovery.New(log, "http")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			value := recover()
			if value == nil {
				return
			}
			if value != http.ErrAbortHandler {
				reporter.Report(value)
			}
			panic(http.ErrAbortHandler)
		}()
		next.ServeHTTP(w, r)
	})
}

// shutdown waits up to ShutdownTimeout for in-flight requests, and closes the server.
func (c Config) shutdown(ctx context.Context, server *http.Server) {
	if c.ShutdownTimeout > 0 {
		timeoutCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.ShutdownTimeout)
		defer cancel()
		if server.Shutdown(timeoutCtx) == nil {
			return
		}
	}
	_ = server.Close() // can fail only because the listener is already closed
}
