package health

import (
	"context"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

// ServePublic serves health checks to unauthenticated clients, such as global load balancers, over HTTP and HTTPS until
// ctx is done.
func ServePublic(ctx context.Context, listener net.Listener, handler http.Handler, log *zap.Logger) error {
	cert, err := httpserver.SelfSigned()
	if err != nil {
		_ = listener.Close()
		return err
	}
	return httpserver.Run(ctx, listener, httpserver.Config{Handler: handler, Limits: publicLimits(), TLS: cert,
		AllowPlainHTTP: true, Log: log, Level: zap.DebugLevel})
}

// publicLimits suit clients that send one short request at a time. The limit per caller is high, because clients behind
// a load balancer share one address.
func publicLimits() httpserver.Limits {
	limits := httpserver.SmallLimits()
	limits.WriteTimeout = 5 * time.Second
	limits.IdleTimeout = time.Second
	limits.MaxConns = 256
	limits.MaxConnsPerClient = 128
	return limits
}
