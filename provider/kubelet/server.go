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

	"github.com/spillway-dev/spillway/internal/httpserver"
)

const (
	// headerTimeout bounds the TLS handshake too: whoever says nothing does not hold a connection.
	headerTimeout = 10 * time.Second
	// idleTimeout is that of a kubelet, longer than the interval of usual scrapers.
	idleTimeout = 90 * time.Second
	// maxHeaderBytes is that of a kubelet.
	maxHeaderBytes = 1 << 20
	// maxConnections of one node is more than people follow logs at a time, and less than would take all the memory.
	maxConnections = 4096
)

// ServerConfig says where the virtual nodes of a process are served, and by what.
type ServerConfig struct {
	// Address is that of all nodes; FirstPort the first port to try for a node that has had none.
	Address   netip.Addr
	FirstPort uint16
	// Shared answers for all nodes at its port, so that no other is opened. Nil: each node has its own.
	Shared *Shared
	// Certificate gives the certificate of all nodes, for a new connection. Its errors end the handshake.
	Certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Handler answers for a node. It is called once per Serve.
	Handler func(Node) (http.Handler, error)
	Log     *zap.Logger
}

// Server serves the kubelet APIs of virtual nodes, each on its own port or all on that of Shared. Safe for concurrent use.
type Server struct {
	cfg   ServerConfig
	ports *ports
}

// NewServer returns a Server that listens nowhere yet.
func NewServer(cfg ServerConfig) *Server {
	if cfg.Shared != nil {
		cfg.Shared.begin()
	}
	return &Server{cfg: cfg, ports: newPorts(cfg.FirstPort)}
}

// Address is where all nodes listen.
func (s *Server) Address() netip.Addr { return s.cfg.Address }

// Keep notes the port that a node has had: it gets it again if that is free, and no other node does.
func (s *Server) Keep(node string, port uint16) {
	if s.cfg.Shared != nil {
		s.cfg.Shared.know(node)
		return
	}
	s.ports.keep(node, port)
}

// Forget is to be called when a node is gone for good, and no longer served.
func (s *Server) Forget(node string) {
	if s.cfg.Shared != nil {
		s.cfg.Shared.forget(node)
		return
	}
	s.ports.forget(node)
}

// ResourcePath is where metrics-server finds what the pods of a node use; empty: where it looks by itself.
func (s *Server) ResourcePath(node string) string {
	if s.cfg.Shared == nil {
		return ""
	}
	return nodesPath + node + "/metrics/resource"
}

// Serve answers for a node until ctx ends, and tells listening its port as soon as connections are taken. Then it closes all
// connections, those too that streams have taken over, and returns when the requests have ended. An error says why the node is
// not served; nothing is left running then either.
func (s *Server) Serve(ctx context.Context, node Node, listening func(port uint16)) error {
	handler, err := s.cfg.Handler(node)
	if err != nil {
		return fmt.Errorf("make the kubelet API of node %s: %w", node.Name(), err)
	}
	if s.cfg.Shared != nil {
		s.cfg.Shared.serve(ctx, node, handler, listening)
		return nil
	}
	listener, port, err := s.ports.listen(node.Name(), s.bind)
	if err != nil {
		return fmt.Errorf("listen for the kubelet API of node %s: %w", node.Name(), err)
	}
	// Requests see the end after their connections are cut: an answer that ended before would look complete.
	base, release := context.WithCancel(context.WithoutCancel(ctx))
	var requests requests
	conns := connrotation.NewConnectionTracker()
	listening(port)
	config := ServeConfig(requests.counted(handler), s.cfg.Certificate, s.cfg.Log)
	config.Base = base
	err = httpserver.Run(ctx, trackedListener{listener, conns}, config)
	requests.end(func() { conns.CloseAll(); release() })
	if err != nil {
		return fmt.Errorf("serve the kubelet API of node %s: %w", node.Name(), err)
	}
	return nil
}

func (s *Server) bind(port uint16) (net.Listener, error) {
	return net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(s.cfg.Address, port)))
}

// ServeConfig is set up as the server of a kubelet: clients may show a certificate, which the handler judges. Streams have no time limit.
func ServeConfig(handler http.Handler, certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error), log *zap.Logger) httpserver.Config {
	return httpserver.Config{
		Handler: handler, Log: log, Level: zap.DebugLevel, // what strangers send is not worth more
		Limits: httpserver.Limits{Header: headerTimeout, Idle: idleTimeout, MaxHeader: maxHeaderBytes, Connections: maxConnections},
		TLS:    &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: certificate, ClientAuth: tls.RequestClientCert},
	}
}

// trackedListener notes its connections, so that those can be closed that http.Server gave away.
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

// requests counts those under way. The zero value takes them.
type requests struct {
	mu    sync.Mutex
	ended bool // guarded by mu
	wg    sync.WaitGroup
}

func (r *requests) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return false
	}
	r.wg.Add(1)
	return true
}

// end lets no request begin any more, calls interrupt, and waits for those under way.
func (r *requests) end(interrupt func()) {
	r.mu.Lock()
	r.ended = true
	r.mu.Unlock()
	interrupt()
	r.wg.Wait()
}

func (r *requests) counted(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if r.begin() {
			defer r.wg.Done()
			handler.ServeHTTP(w, request)
		}
	})
}
