package kubelet

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/proxy"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/network/proxydial"
)

const (
	// dialTimeout bounds the TCP connect, and connectTimeout that plus the TLS handshake, so that callers get a
	// response within five seconds.
	dialTimeout    = 3 * time.Second
	connectTimeout = 4 * time.Second
	// streamResponseTimeout is how long a connected peer may take to respond. It allows the peer's API server to time
	// out on an unreachable kubelet, which gives a better error message than ours.
	streamResponseTimeout = 45 * time.Second
	// logReadBufferSize holds a whole TLS record.
	logReadBufferSize = 16 << 10
	// tlsSessionCacheSize is the number of TLS sessions kept for resumption, which saves most of the cost of a new
	// connection.
	tlsSessionCacheSize = 32
)

// peerClient opens streams to a peer's API server. All streams of a node share it; it is safe for concurrent use.
//
// Each stream has its own HTTP/1.1 connection: upgrades require that, a log does not share TCP flow control with
// others, and no request waits on a dead pooled connection.
type peerClient struct {
	config  *rest.Config // the configuration that it was built from
	base    url.URL      // the API server's URL, with a port; always http, because dial adds TLS
	tls     *tls.Config  // nil for plain HTTP
	connect proxydial.DialFunc
	proxy   *url.URL // nil for a direct connection

	logs    http.RoundTripper
	upgrade proxy.UpgradeRequestRoundTripper
}

// newPeerClient returns a client for config, which must not be modified afterwards. headerTimeout bounds the wait for
// response headers.
func newPeerClient(config *rest.Config, responseTimeout time.Duration) (*peerClient, error) {
	base, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, fmt.Errorf("parse API server address: %w", err)
	}

	p := &peerClient{config: config, base: *base, connect: config.Dial}
	if p.connect == nil {
		p.connect = (&net.Dialer{KeepAlive: 10 * time.Second}).DialContext
	}

	proxyFor := config.Proxy
	if proxyFor == nil {
		proxyFor = http.ProxyFromEnvironment
	}
	if p.proxy, err = proxyFor(&http.Request{URL: base}); err != nil {
		return nil, fmt.Errorf("find the proxy for the API server: %w", err)
	}
	if base.Scheme == "https" {
		if p.tls, err = http1TLSConfig(config, base.Hostname()); err != nil {
			return nil, err
		}
	}

	p.base.Host = hostPort(base)
	p.base.Path = "/" + strings.TrimPrefix(base.Path, "/")
	p.base.Scheme = "http" // dial does the TLS handshake, so that connectTimeout covers it
	if p.logs, err = rest.HTTPWrappersForConfig(config, &http.Transport{
		DialContext: p.dial, DisableKeepAlives: true, DisableCompression: true,
		ResponseHeaderTimeout: responseTimeout, ReadBufferSize: logReadBufferSize,
	}); err != nil {
		return nil, fmt.Errorf("load credentials: %w", err)
	}

	headers, err := rest.HTTPWrappersForConfig(config, proxy.MirrorRequest)
	if err != nil {
		return nil, fmt.Errorf("load credentials: %w", err)
	}

	p.upgrade = proxy.NewUpgradeRequestRoundTripper(&http.Transport{DialContext: p.dialUpgrade}, headers)
	return p, nil
}

// http1TLSConfig returns a TLS configuration that offers only HTTP/1.1, because HTTP/2 has no upgrades.
func http1TLSConfig(config *rest.Config, host string) (*tls.Config, error) {
	c, err := rest.TLSConfigFor(config)
	if err != nil {
		return nil, fmt.Errorf("load TLS configuration for the API server: %w", err)
	}
	if c == nil { // no TLS options: verify against the system's CAs
		c = &tls.Config{MinVersion: tls.VersionTLS12}
	}

	c.ServerName = cmp.Or(c.ServerName, host)
	c.NextProtos = []string{"http/1.1"}
	c.ClientSessionCache = tls.NewLRUClientSessionCache(tlsSessionCacheSize)
	return c, nil
}

func hostPort(u *url.URL) string {
	port := u.Port()
	port = cmp.Or(port, map[string]string{"https": "443", "http": "80"}[u.Scheme])
	return net.JoinHostPort(u.Hostname(), port)
}

// location returns the URL of a remote pod's subresource.
func (p *peerClient) location(namespace, pod, subresource string, query url.Values) *url.URL {
	u := p.base.JoinPath("api", "v1", "namespaces", namespace, "pods", pod, subresource)
	u.RawQuery = query.Encode()
	return u
}

// dial connects to the API server, including the TLS handshake.
func (p *peerClient) dial(ctx context.Context, _, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	conn, err := p.dialTCP(ctx, address)
	if err != nil || p.tls == nil {
		return conn, err
	}

	tlsConn := tls.Client(conn, p.tls)
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("TLS handshake with %s: %w", address, annotateTimeout(err, connectTimeout))
	}
	return tlsConn, nil
}

func (p *peerClient) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := proxydial.Dial(ctx, p.connect, p.proxy, address)
	if err != nil {
		return nil, annotateTimeout(err, dialTimeout)
	}
	return conn, nil
}

// annotateTimeout adds the timeout's duration to a deadline error.
func annotateTimeout(err error, timeout time.Duration) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("timed out after %s: %w", timeout, err)
	}
	return err
}

// dialUpgrade is like dial, but closes the connection when the request's context is done, since no transport manages an
// upgraded connection.
func (p *peerClient) dialUpgrade(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := p.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return conn, nil
}
