//go:build linux

package relay

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/network/proxydial"
	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

// Options configures a Client.
type Options struct {
	// Server is the HOST:PORT of the relay server. A DNS name is resolved on every connection attempt.
	Server string
	// WireGuard is the loopback address of the local device, for example 127.0.0.1:51820. Datagrams from other sources
	// are ignored.
	WireGuard netip.AddrPort
	// Refuse, if set, reports whether connecting to an address is forbidden. It is called after name resolution.
	Refuse func(netip.Addr) bool
	// Proxy, if set, returns the proxy for a server, or nil. Many proxies allow only port 443, so after a failure every
	// other attempt is direct.
	Proxy func(server *url.URL) (*url.URL, error)
	Log   *zap.Logger
}

// Client provides the local WireGuard device with a loopback endpoint that leads to the peer. It is safe for concurrent
// use.
type Client struct {
	options   Options
	recovery  *recovery.Reporter
	socket    *socket
	queue     *queue
	connected atomic.Pointer[tls.Conn] // nil while disconnected
	reconnect chan struct{}            // skips the backoff before the next attempt
	trial     atomic.Pointer[udpTrial] // nil unless UDP is being tried or used
	closed    chan struct{}
	once      sync.Once
	direct    bool // the next attempt skips the proxy; only Run uses it
}

// Dial opens the loopback endpoint. Run connects to the server.
func Dial(o Options) (*Client, error) {
	c, err := net.DialUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}, net.UDPAddrFromAddrPort(o.WireGuard))
	if err != nil {
		return nil, fmt.Errorf("open local endpoint for relay %s: %w", o.Server, err)
	}
	if o.Log == nil {
		o.Log = zap.NewNop()
	}

	return &Client{
		options: o, recovery: recovery.New(o.Log, "relay"), socket: newSocket(c), queue: newQueue(),
		reconnect: make(chan struct{}, 1), closed: make(chan struct{}),
	}, nil
}

// LocalAddr returns the address to configure in WireGuard as the peer's endpoint.
func (c *Client) LocalAddr() netip.AddrPort { return c.socket.LocalAddr().(*net.UDPAddr).AddrPort() }

// Connected reports whether the client is connected to the server. It does not imply that WireGuard is reachable behind
// the server.
func (c *Client) Connected() bool { return c.connected.Load() != nil }

// Renew drops the current connection, if any, and reconnects immediately, for when the server may have failed or moved.
// It also discards the result of Try. It does not block.
func (c *Client) Renew() {
	c.endTrial()
	select {
	case c.reconnect <- struct{}{}:
	default:
	}
	if stream := c.connected.Load(); stream != nil {
		_ = stream.NetConn().Close() // makes runConnection return
	}
}

// Close stops Run and closes the endpoint. It is idempotent and may be called without Run.
func (c *Client) Close() error {
	var err error
	c.once.Do(func() {
		close(c.closed)
		err = c.socket.Close()
	})
	return err
}

const (
	dialTimeout    = 5 * time.Second
	initialBackoff = 100 * time.Millisecond
	// maxBackoff is short, because WireGuard retries every 5 s and a peer can return without notice.
	maxBackoff = 5 * time.Second
	// backoffResetAfter is how long a connection must last to reset the backoff.
	backoffResetAfter = 10 * time.Second
)

// Run relays datagrams, reconnecting as needed, until ctx is cancelled or Close is called. It then closes the endpoint.
func (c *Client) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer c.endTrial()
	defer wg.Wait()
	defer c.Close()
	defer cancel()

	wg.Go(func() {
		defer cancel()
		_ = c.socket.receive(c.handleDatagram) // returns after Close
	})

	backoff := initialBackoff
	for {
		began := time.Now()
		err := c.runConnection(ctx)
		c.connected.Store(nil)
		if time.Since(began) > backoffResetAfter {
			backoff = initialBackoff
		}

		c.options.Log.Debug("relay is not connected", zap.String("server", c.options.Server), zap.Error(err))
		select {
		case <-ctx.Done():
			return nil
		case <-c.closed:
			return nil
		case <-c.reconnect:
			backoff = initialBackoff
		case <-time.After(backoff/2 + rand.N(backoff/2)):
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// handleDatagram forwards a datagram from WireGuard.
func (c *Client) handleDatagram(datagram []byte) {
	defer c.recovery.Recover()
	if t := c.trial.Load(); t == nil || !t.send(datagram) {
		c.queue.put(datagram)
	}
}

// errForbiddenAddress is returned for an address that Options.Refuse rejects.
var errForbiddenAddress = errors.New("not the address of a remote host")

// checkAddress is the dialer's Control function. It runs after name resolution and before connecting.
func (c *Client) checkAddress(_, address string, _ syscall.RawConn) error {
	addr, err := netip.ParseAddrPort(address)
	if err == nil && c.options.Refuse != nil && c.options.Refuse(addr.Addr().Unmap()) {
		return errForbiddenAddress
	}
	return err
}

// dialTCP opens a TCP connection to the server.
func (c *Client) dialTCP(ctx context.Context) (net.Conn, error) {
	var via *url.URL
	if c.options.Proxy != nil && !c.direct {
		var err error
		if via, err = c.options.Proxy(&url.URL{Scheme: "https", Host: c.options.Server}); err != nil {
			return nil, err
		}
	}

	if via == nil {
		return (&net.Dialer{Control: c.checkAddress}).DialContext(ctx, "tcp", c.options.Server)
	}
	if err := c.checkAddress("", c.options.Server, nil); errors.Is(err, errForbiddenAddress) { // the proxy resolves names
		return nil, err
	}
	return proxydial.Dial(ctx, (&net.Dialer{}).DialContext, via, c.options.Server)
}

// connect opens a TLS connection to the server.
func (c *Client) connect(ctx context.Context) (*tls.Conn, error) {
	host, _, err := net.SplitHostPort(c.options.Server)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	conn, err := c.dialTCP(ctx)
	if err != nil {
		return nil, err
	}

	stream := tls.Client(conn, &tls.Config{
		// WireGuard authenticates the peer by its key. A verified certificate would only add something that can expire.
		InsecureSkipVerify: true,
		ServerName:         host,
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{Protocol},
	})

	if err = stream.HandshakeContext(ctx); err == nil && stream.ConnectionState().NegotiatedProtocol != Protocol {
		err = errors.New("the server does not support the relay protocol")
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return stream, nil
}

// runConnection connects to the server and relays datagrams until the connection fails or ctx is cancelled.
func (c *Client) runConnection(ctx context.Context) error {
	stream, err := c.connect(ctx)
	if err != nil {
		c.direct = !c.direct
		return fmt.Errorf("connect to the relay at %s: %w", c.options.Server, err)
	}
	tuneTCP(stream.NetConn())
	c.connected.Store(stream)
	b := bridge{stream: stream, socket: c.socket, queue: c.queue, onActivity: func() {}, recovery: c.recovery}
	return b.run(ctx)
}
