// Package httpserver is how Spillway's programs answer over HTTP: how long a caller may take, how many there may be at a time, and who may read
// what is not for everybody. It does not know what is answered.
//
//	err := httpserver.Run(ctx, listener, httpserver.Config{Handler: mux, Limits: httpserver.Small(), Log: log})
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

	"github.com/spillway-dev/spillway/internal/recovery"
)

// Limits bound what callers can take of a server. Zero: no limit.
type Limits struct {
	// Header is how long the headers of a request may take, with the handshake of TLS; Read the whole request; Write the answer; and Idle the
	// time until the next request on a connection.
	Header, Read, Write, Idle time.Duration
	// MaxHeader bounds the headers of a request, in bytes. Zero: 1 MiB.
	MaxHeader int
	// Connections is how many are answered at a time; others wait, or replace the longest idle connection of an address that has more
	// than its share. One address has at most PerCaller, waiting ones included; more are closed.
	Connections, PerCaller int
}

// Small are the limits of a server of health, metrics and the like: small requests, of few callers.
func Small() Limits {
	return Limits{
		Header: 5 * time.Second, Read: 5 * time.Second, Write: 30 * time.Second, Idle: 2 * time.Minute,
		MaxHeader: 64 << 10, Connections: 64, PerCaller: 16,
	}
}

// Config says what a server answers, and how.
type Config struct {
	Handler http.Handler
	Limits
	// TLS serves with it. Nil: plain HTTP.
	TLS *tls.Config
	// Plain answers plain HTTP too, at the same port as TLS.
	Plain bool
	// Leave is how long requests under way may take when the server ends. Zero: they are cut off.
	Leave time.Duration
	// Base is what the contexts of requests come from. Nil: they end with their connections alone.
	Base context.Context
	// Log gets the errors of connections, at Level.
	Log   *zap.Logger
	Level zapcore.Level
}

// Run answers until ctx ends, and closes the listener. It returns nil then, when all connections are closed but those that handlers took
// over. An error: it has ended by itself.
func Run(ctx context.Context, listener net.Listener, c Config) error {
	defer func() { _ = listener.Close() }() // closed already, but where the server does not begin
	server, err := c.server()
	if err != nil {
		return err
	}
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(ended)
		c.end(ctx, server)
	})
	limited := c.limit(listener)
	switch {
	case c.TLS == nil:
		err = server.Serve(limited)
	case c.Plain:
		err = server.Serve(bothListener{limited, c.TLS})
	default:
		err = server.ServeTLS(limited, "", "")
	}
	if stop() {
		_ = server.Close()
		return fmt.Errorf("serve %s: %w", listener.Addr(), err)
	}
	<-ended
	return nil
}

func (c Config) server() (*http.Server, error) {
	errorLog, err := zap.NewStdLogAt(c.Log, c.Level)
	if err != nil {
		return nil, fmt.Errorf("log the errors of connections: %w", err)
	}
	server := &http.Server{
		Handler: recovering(c.Handler, c.Log), ErrorLog: errorLog, TLSConfig: c.TLS, MaxHeaderBytes: c.MaxHeader,
		ReadHeaderTimeout: c.Header, ReadTimeout: c.Read, WriteTimeout: c.Write, IdleTimeout: c.Idle,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, conn)
		},
	}
	if c.Base != nil {
		server.BaseContext = func(net.Listener) context.Context { return c.Base }
	}
	return server, nil
}

// recovering reports a panic of next, and then aborts the response, so that the client does not mistake a partial one for complete.
// A panic with [http.ErrAbortHandler] is deliberate and is not reported.
func recovering(next http.Handler, log *zap.Logger) http.Handler {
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

// end closes everything, and lets requests end first if they may.
func (c Config) end(ctx context.Context, server *http.Server) {
	if c.Leave > 0 {
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Leave)
		defer cancel()
		if server.Shutdown(bounded) == nil {
			return
		}
	}
	_ = server.Close() // the error is that of the listener, which is closed
}
