//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// egress connects an API server to the nodes, pods and Services of its cluster. These are in separate networks, so two
// clusters may use the same addresses. It is an HTTP CONNECT proxy on a Unix socket that dials from inside a real node,
// whose kube-proxy handles Services. An EgressSelectorConfiguration points the API server at it; see
// https://kep.k8s.io/1281.
type egress struct {
	dial   func(ctx context.Context, address string) (net.Conn, error)
	server *http.Server
	served chan struct{}

	mu     sync.Mutex // guards open and closed
	open   map[net.Conn]struct{}
	closed bool
	wg     sync.WaitGroup
}

// egressConfig routes all cluster traffic through the socket.
const egressConfig = `apiVersion: apiserver.k8s.io/v1beta1
kind: EgressSelectorConfiguration
egressSelections:
- name: cluster
  connection:
    proxyProtocol: HTTPConnect
    transport: {uds: {udsName: %q}}
`

// serveEgress listens on a Unix socket until close.
func serveEgress(ctx context.Context, socket string, dial func(context.Context, string) (net.Conn, error)) (*egress, error) {
	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "unix", socket)
	if err != nil {
		return nil, fmt.Errorf("listen for the API server: %w", err)
	}

	e := &egress{dial: dial, served: make(chan struct{}), open: map[net.Conn]struct{}{}}
	e.server = &http.Server{Handler: e, ReadHeaderTimeout: 10 * time.Second}
	go func() {
		defer close(e.served)
		_ = e.server.Serve(ln) // until close
	}()
	return e, nil
}

// ServeHTTP answers CONNECT.
func (e *egress) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodConnect {
		http.Error(w, "only CONNECT", http.StatusMethodNotAllowed)
		return
	}

	backend, err := e.dial(r.Context(), r.Host)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer backend.Close()

	client, _, err := http.NewResponseController(w).Hijack() // nothing is buffered, because the client waits for the response
	if err != nil {
		return
	}
	defer client.Close()

	if !e.track(client, backend) {
		return
	}
	defer e.untrack(client, backend)

	if _, err := fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n"); err != nil {
		return
	}

	var both sync.WaitGroup
	both.Go(func() { copyAndCloseWrite(backend, client) })
	copyAndCloseWrite(client, backend)
	both.Wait()
}

// copyAndCloseWrite copies until EOF and then half-closes to.
func copyAndCloseWrite(to, from net.Conn) {
	_, _ = io.Copy(to, from) // either side may disconnect at any time
	if w, ok := to.(interface{ CloseWrite() error }); ok {
		_ = w.CloseWrite()
	}
}

// track registers connections for close. It returns false if the proxy is already closed.
func (e *egress) track(conns ...net.Conn) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	e.wg.Add(1)
	for _, c := range conns {
		e.open[c] = struct{}{}
	}
	return true
}

func (e *egress) untrack(conns ...net.Conn) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range conns {
		delete(e.open, c)
	}
	e.wg.Done()
}

// close closes all connections and waits for their handlers.
func (e *egress) close() {
	_ = e.server.Close()
	<-e.served
	e.mu.Lock()
	e.closed = true
	for c := range e.open {
		_ = c.Close()
	}
	e.mu.Unlock()
	e.wg.Wait()
}

// startEgress starts the egress proxy. The API server need not be running yet.
func (c *Cluster) startEgress(ctx context.Context) error {
	var err error
	c.egress, err = serveEgress(ctx, c.layout.egressSocket(), c.dialInside)
	return err
}

// dialInside dials an address from the cluster's first running node. Loopback addresses, such as that of
// metrics-server, are dialed from the host.
func (c *Cluster) dialInside(ctx context.Context, address string) (net.Conn, error) {
	if at, err := netip.ParseAddrPort(address); err == nil && at.Addr().IsLoopback() {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	}

	nodes, err := realnode.Open(realDir(c.lab.Name())) // works before all nodes are ready
	if err != nil {
		return nil, err
	}

	var errs []error
	for _, node := range c.lab.real.names(c.index) {
		conn, err := nodes.Dial(ctx, node, address)
		if !errors.Is(err, realnode.ErrNotRunning) {
			return conn, err
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}
