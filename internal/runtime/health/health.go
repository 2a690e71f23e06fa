// Package health serves the liveness, readiness and metrics endpoints of spillwayd. The caller supplies the checks.
//
//	err := health.Server{Ready: checkReady, Guard: guard, Log: log}.Run(ctx, listener)
package health

import (
	"context"
	"net"
	"net/http"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
	"github.com/spillway-dev/spillway/internal/runtime/httpserver/httpauth"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

// Check is a liveness or readiness check. A nil Check always passes.
type Check func(*http.Request) error

// ServeHTTP responds with "ok", or with 503 and the error.
func (c Check) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if c != nil {
		if err := c(r); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
	}
	_, _ = w.Write([]byte("ok\n")) // fails only if the client disconnected
}

// Server serves /healthz, /readyz and /metrics.
type Server struct {
	Live, Ready Check
	// Guard authorizes requests for /metrics. If nil, all are allowed.
	Guard *httpauth.AuthFilter
	// Extra maps [http.ServeMux] patterns to additional handlers, which Guard does not protect.
	Extra map[string]http.Handler
	Log   *zap.Logger
}

// Run serves HTTP and HTTPS on listener until ctx is done.
func (s Server) Run(ctx context.Context, listener net.Listener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", s.Guard.Protect(metrics.Handler()))
	mux.Handle("GET /healthz", s.Live)
	mux.Handle("GET /readyz", s.Ready)

	for pattern, handler := range s.Extra {
		mux.Handle(pattern, handler)
	}

	cert, err := httpserver.SelfSigned()
	if err != nil {
		return err
	}

	return httpserver.Run(ctx, listener, httpserver.Config{
		Handler: mux, Limits: httpserver.SmallLimits(), TLS: cert, AllowPlainHTTP: true, Log: s.Log.Named("http"),
	})
}
