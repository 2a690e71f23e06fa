package kubelet

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"
	"k8s.io/client-go/util/connrotation"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

const (
	// headerTimeout also bounds the TLS handshake, so that a silent client cannot hold a connection.
	headerTimeout = 10 * time.Second
	// idleTimeout matches the kubelet's, and exceeds common scrape intervals.
	idleTimeout = 90 * time.Second
	// maxHeaderBytes matches the kubelet's.
	maxHeaderBytes = 1 << 20
	// maxConnections is per node. It is well above normal use, but keeps connections from exhausting memory.
	maxConnections = 4096
)

// ServerConfig configures a Server.
type ServerConfig struct {
	// Address is shared by all nodes. FirstPort is the first port to try for a node that has none yet.
	Address   netip.Addr
	FirstPort uint16
	// Shared, if set, serves all nodes on its port. Otherwise each node gets its own port.
	Shared *Shared
	// Certificate returns the serving certificate for a new connection. An error aborts the handshake.
	Certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Handler builds the handler of a node. It is called once per Serve.
	Handler func(Node) (http.Handler, error)
	// Drain, if set, lets requests finish when the process terminates.
	Drain *Drain
	Log   *zap.Logger
}

// Server serves the kubelet APIs of virtual nodes, each on its own port or all on that of Shared. It is safe for
// concurrent use.
type Server struct {
	cfg   ServerConfig
	ports *portAllocator
}

// NewServer returns a Server. It does not listen until Serve is called.
func NewServer(cfg ServerConfig) *Server {
	if cfg.Shared != nil {
		cfg.Shared.resetKnown()
	}
	return &Server{cfg: cfg, ports: newPortAllocator(cfg.FirstPort)}
}

// Address returns the address on which all nodes listen.
func (s *Server) Address() netip.Addr { return s.cfg.Address }

// ReservePort records a node's previous port. The node gets it again if it is free, and no other node does.
func (s *Server) ReservePort(node string, port uint16) {
	if s.cfg.Shared != nil {
		s.cfg.Shared.addKnown(node)
		return
	}
	s.ports.reserve(node, port)
}

// Forget releases the port of a node that has been deleted and is no longer served.
func (s *Server) Forget(node string) {
	if s.cfg.Shared != nil {
		s.cfg.Shared.removeKnown(node)
		return
	}
	s.ports.release(node)
}

// ResourcePath returns the path that metrics-server must scrape for a node, or "" if the default works.
func (s *Server) ResourcePath(node string) string {
	if s.cfg.Shared == nil {
		return ""
	}
	return nodesPath + node + "/metrics/resource"
}

// Serve serves a node until ctx is done, and calls listening with the port once it accepts connections. It then closes
// all connections, including hijacked ones, and waits for the handlers to return. Nothing is left running after an
// error either. In a terminating process, ServerConfig.Drain delays all that beyond the return of Serve.
func (s *Server) Serve(ctx context.Context, node Node, listening func(port uint16)) error {
	handler, err := s.cfg.Handler(node)
	if err != nil {
		return fmt.Errorf("create the kubelet API of node %s: %w", node.Name(), err)
	}
	return s.cfg.Drain.run(ctx, func(ctx context.Context) error { return s.serve(ctx, node, s.cfg.Drain.track(handler), listening) })
}

func (s *Server) serve(ctx context.Context, node Node, handler http.Handler, listening func(port uint16)) error {
	if s.cfg.Shared != nil {
		s.cfg.Shared.serve(ctx, node, handler, listening)
		return nil
	}

	listener, port, err := s.ports.listen(node.Name(), s.bind)
	if err != nil {
		return fmt.Errorf("listen for the kubelet API of node %s: %w", node.Name(), err)
	}

	// Cancel requests only after their connections are closed, or a truncated response would look complete.
	base, cancelRequests := context.WithCancel(context.WithoutCancel(ctx))
	var inFlight requestTracker
	conns := connrotation.NewConnectionTracker()
	listening(port)

	config := ServeConfig(inFlight.wrap(handler), s.cfg.Certificate, s.cfg.Log)
	config.BaseContext = base
	err = httpserver.Run(ctx, trackedListener{listener, conns}, config)
	inFlight.shutdown(func() {
		conns.CloseAll()
		cancelRequests()
	})
	if err != nil {
		return fmt.Errorf("serve the kubelet API of node %s: %w", node.Name(), err)
	}

	return nil
}

func (s *Server) bind(port uint16) (net.Listener, error) {
	return net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(s.cfg.Address, port)))
}

// ServeConfig returns a kubelet's server settings: client certificates are requested but verified by the handler, and
// streams have no timeout.
func ServeConfig(handler http.Handler, certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error),
	log *zap.Logger) httpserver.Config {
	return httpserver.Config{
		Handler: handler, Log: log, Level: zap.DebugLevel, // unauthenticated clients can cause these errors
		Limits: httpserver.Limits{ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
			MaxHeaderBytes: maxHeaderBytes, MaxConns: maxConnections},
		TLS: &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: certificate, ClientAuth: tls.RequestClientCert},
	}
}

// trackedListener tracks its connections, so that hijacked ones can be closed too.
type trackedListener struct {
	net.Listener
	conns *connrotation.ConnectionTracker
}

func (l trackedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.conns.Track(conn), nil
}

// requestTracker tracks in-flight requests. The zero value accepts requests.
type requestTracker struct {
	mu      sync.Mutex
	stopped bool // guarded by mu
	wg      sync.WaitGroup
}

func (r *requestTracker) tryAdd() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return false
	}
	r.wg.Add(1)
	return true
}

// shutdown rejects new requests, calls interrupt, and waits for those in flight.
func (r *requestTracker) shutdown(interrupt func()) {
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	interrupt()
	r.wg.Wait()
}

func (r *requestTracker) wrap(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if r.tryAdd() {
			defer r.wg.Done()
			handler.ServeHTTP(w, request)
		}
	})
}
