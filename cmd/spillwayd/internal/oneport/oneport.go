// Package oneport serves all requests from the API server on a single port, for control planes that can reach only a
// few ports of pods. The API server calls the webhook by the name of its Service, so the TLS server name identifies those
// connections. It calls the kubelet APIs and the usage server by pod IP, and the URL path tells them apart.
//
//	server := oneport.New(listener)
//	go serveWebhook(ctx, server.Webhook)
//	server.Run(ctx, certificate, nodes, log)
package oneport

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
	"github.com/spillway-dev/spillway/peering/admission"
	"github.com/spillway-dev/spillway/peering/usage"
	"github.com/spillway-dev/spillway/provider/kubelet"
)

// Server splits one listener between the webhook, the kubelet APIs and the usage server.
type Server struct {
	// Port is the port of the listener.
	Port uint16
	// Webhook accepts the connections for the admission webhook. The caller must serve them.
	Webhook net.Listener

	others net.Listener // all other connections
	usage  atomic.Pointer[http.Handler]
}

// New returns a Server that takes ownership of a TCP listener.
func New(listener net.Listener) *Server {
	s := &Server{Port: uint16(listener.Addr().(*net.TCPAddr).Port)}
	s.Webhook, s.others = httpserver.SplitBySNI(listener, admission.ServiceHost)
	return s
}

// MountUsage serves tenants' usage requests with handler until unmount is called. Only the leader mounts one; other
// replicas respond with 503.
func (s *Server) MountUsage(handler http.Handler) (unmount func()) {
	s.usage.Store(&handler)
	return func() { s.usage.CompareAndSwap(&handler, nil) }
}

// Run serves everything except the webhook until ctx is done. nodes handles the kubelet APIs. If certificate is nil,
// Run uses a self-signed one.
func (s *Server) Run(ctx context.Context, certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error),
	nodes http.Handler, log *zap.Logger) {
	selfSigned, err := httpserver.SelfSigned()
	if certificate == nil && err == nil {
		certificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &selfSigned.Certificates[0], nil }
	}
	if err == nil {
		err = httpserver.Run(ctx, s.others, kubelet.ServeConfig(s.handler(nodes), certificate, log.Named("one-port")))
	}
	if err != nil {
		log.Error("cannot serve on --one-port", zap.Error(err))
	}
}

// handler routes usage requests to the mounted handler, and all others to nodes.
func (s *Server) handler(nodes http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, usage.Path) {
			nodes.ServeHTTP(w, r)
			return
		}
		if handler := s.usage.Load(); handler != nil {
			(*handler).ServeHTTP(w, r)
			return
		}
		http.Error(w, "this replica of spillwayd does not serve pod usage: send the request to the leader", http.StatusServiceUnavailable)
	})
}
