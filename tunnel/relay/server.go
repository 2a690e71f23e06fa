//go:build linux

package relay

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"hash/maphash"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

// Server accepts relay connections and forwards their datagrams to a WireGuard port on loopback. Each connection uses
// its own source address and port, so that WireGuard can tell them apart and apply its per-address rate limits.
//
// A session is authenticated once WireGuard sends it a handshake response or data, which it does only for a known peer.
// Until then, the session is limited to 1 MiB and 20 s, and the number of such sessions is limited per source and in
// total. An authenticated session is closed after three idle minutes; WireGuard's keepalives are more frequent.
type Server struct {
	// Listen is the TCP address. An unspecified address listens on both IP families.
	Listen netip.AddrPort
	// Target is the WireGuard port, for example 127.0.0.1:51820.
	Target netip.AddrPort
	Log    *zap.Logger
}

const (
	maxUnauthenticatedBytes = 1 << 20
	authenticationTimeout   = 20 * time.Second
	idleTimeout             = 3 * time.Minute
)

// Run serves until ctx is cancelled, and then waits for all sessions to finish.
func (s Server) Run(ctx context.Context) error {
	var config net.ListenConfig
	address := s.Listen.String()
	if s.Listen.Addr().IsUnspecified() {
		address = ":" + strconv.Itoa(int(s.Listen.Port())) // "[::]" fails where the kernel has no IPv6
	}
	l, err := config.Listen(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("listen for the relay on %s: %w", s.Listen, err)
	}
	return s.serve(ctx, l)
}

// serve is Run with an open listener, which it closes.
func (s Server) serve(ctx context.Context, l net.Listener) error {
	cert, err := newSelfSignedCert(time.Now())
	if err != nil {
		return errors.Join(err, l.Close())
	}
	if s.Log == nil {
		s.Log = zap.NewNop()
	}

	rs := &runningServer{
		Server: s, recovery: recovery.New(s.Log, "relay"), seed: maphash.MakeSeed(),
		limiter: sessionLimiter{bySource: map[netip.Prefix]int{}},
		config:  &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS13, NextProtos: []string{Protocol}},
	}

	var wg sync.WaitGroup
	defer wg.Wait()

	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()

	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil { // probably out of file descriptors; other sessions may free some
			s.Log.Warn("relay cannot accept a connection", zap.Error(err))
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
			continue
		}

		from := sourcePrefix(c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr())
		if !rs.tryAcquire(from) {
			_ = c.Close()
			continue
		}
		wg.Go(func() { rs.handleConn(ctx, c, from) })
	}
}

// runningServer is the state of a running Server.
type runningServer struct {
	Server
	config   *tls.Config
	seed     maphash.Seed
	recovery *recovery.Reporter

	mu      sync.Mutex
	limiter sessionLimiter // guarded by mu
}

func (rs *runningServer) tryAcquire(from netip.Prefix) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.limiter.tryAcquire(from)
}

// handleConn serves one connection until it is closed.
func (rs *runningServer) handleConn(ctx context.Context, c net.Conn, from netip.Prefix) {
	defer rs.recovery.Recover()
	sess := &session{from: from}
	defer func() {
		_ = c.Close()
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.limiter.release(from, sess.authenticated.Load())
	}()

	tuneTCP(c)
	_ = c.SetDeadline(time.Now().Add(authenticationTimeout)) // extended once the session is authenticated
	stream := tls.Server(c, rs.config)
	if err := stream.HandshakeContext(ctx); err != nil {
		return // not logged: any host can connect
	}
	if stream.ConnectionState().NegotiatedProtocol != Protocol {
		return
	}

	udp, err := net.DialUDP("udp", rs.localAddr(from), net.UDPAddrFromAddrPort(rs.Target))
	if err != nil {
		rs.Log.Warn("relay cannot reach WireGuard", zap.Stringer("target", rs.Target), zap.Error(err))
		return
	}

	sess.socket = newSocket(udp)
	sess.stream = c
	sess.queue = newQueue()
	err = rs.forward(ctx, sess, stream)
	if sess.authenticated.Load() {
		rs.Log.Debug("relay session ended", zap.Stringer("remote", from), zap.Error(err))
	}
}

// session is the state of one connection.
type session struct {
	from                 netip.Prefix
	stream               net.Conn
	socket               *socket
	queue                *queue
	authenticated        atomic.Bool
	unauthenticatedBytes atomic.Int64
	deadlineSetAt        atomic.Int64 // Unix seconds
}

func (rs *runningServer) forward(ctx context.Context, sess *session, stream net.Conn) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer sess.socket.Close()

	wg.Go(func() {
		_ = sess.socket.receive(func(datagram []byte) { // returns when the socket is closed
			defer rs.recovery.Recover()
			if !sess.authenticated.Load() && isForKnownPeer(datagram) {
				rs.markAuthenticated(sess)
			}
			sess.queue.put(datagram)
		})
	})

	b := bridge{stream: stream, socket: sess.socket, queue: sess.queue, onActivity: sess.extendDeadline,
		recovery: rs.recovery, admit: func(datagram []byte) bool {
			return sess.authenticated.Load() || sess.unauthenticatedBytes.Add(int64(len(datagram))) <= maxUnauthenticatedBytes
		}}
	return b.run(ctx)
}

// isForKnownPeer reports whether a datagram from WireGuard is a handshake response or data, which it sends only to
// known peers. Cookie replies go to any sender, and handshake initiations to whichever address WireGuard has for a
// peer.
func isForKnownPeer(datagram []byte) bool {
	return len(datagram) >= 32 && (datagram[0] == 2 || datagram[0] == 4)
}

func (rs *runningServer) markAuthenticated(sess *session) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.limiter.markAuthenticated(sess.from)
	sess.authenticated.Store(true)
	sess.extendDeadline()
}

// extendDeadline postpones the idle timeout of an authenticated session, at most once a second.
func (sess *session) extendDeadline() {
	now := time.Now()
	if last := sess.deadlineSetAt.Load(); !sess.authenticated.Load() || last == now.Unix() ||
		!sess.deadlineSetAt.CompareAndSwap(last, now.Unix()) {
		return
	}
	_ = sess.stream.SetDeadline(now.Add(idleTimeout))
}

// localAddr maps each source to its own address in 127.0.0.0/8. Under load WireGuard limits handshakes per address, and
// would otherwise treat all relay clients as one.
func (rs *runningServer) localAddr(from netip.Prefix) *net.UDPAddr {
	if !rs.Target.Addr().Unmap().Is4() || !rs.Target.Addr().Unmap().IsLoopback() {
		return nil
	}
	n := maphash.Comparable(rs.seed, from)
	return &net.UDPAddr{IP: net.IPv4(127, 64|byte(n>>16)&63, byte(n>>8), 1+byte(n)%254)}
}
