//go:build linux

package mover

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"

	"go.uber.org/zap"
)

// maxHandshakes limits the connections that are not authenticated yet. One more ends the oldest, so that idle
// connections cannot keep home out.
const maxHandshakes = 64

// serve runs the mover in the peer. A new session replaces the current one, which home has given up.
func (m *mover) serve(ctx context.Context, listener net.Listener) error {
	var workers sync.WaitGroup
	defer workers.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	context.AfterFunc(ctx, func() { _ = listener.Close() })
	var sessions succession
	var handshakes [maxHandshakes]context.CancelFunc
	for i := 0; ; i = (i + 1) % maxHandshakes {
		conn, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return fmt.Errorf("accept on %s: %w", listener.Addr(), err)
		}
		if handshakes[i] != nil {
			handshakes[i]()
		}

		handshake, stop := context.WithTimeout(ctx, m.timing.connect)
		handshakes[i] = stop
		workers.Go(func() {
			secure := tls.Server(conn, m.peerTLS)
			err := secure.HandshakeContext(handshake)
			stop()
			if err != nil {
				m.log.Debug("rejected a connection", zap.Stringer("from", conn.RemoteAddr()), zap.Error(err))
				_ = conn.Close()
				return
			}

			s := m.openSession(ctx, secure)
			defer s.close()
			sessions.replace(s, func() { m.follow(s) })
		})
	}
}

// succession runs one session at a time.
type succession struct {
	running sync.Mutex

	mu     sync.Mutex
	latest *session // guarded by mu
}

// replace ends the previous session, and calls run once that has returned.
func (q *succession) replace(s *session, run func()) {
	q.mu.Lock()
	if q.latest != nil {
		q.latest.cancel(nil)
	}
	q.latest = s
	q.mu.Unlock()
	q.running.Lock()
	defer q.running.Unlock()
	run()
}

// follow runs the rounds that home starts, until the session ends.
func (m *mover) follow(s *session) {
	err := s.greet()
	for err == nil {
		err = m.followRound(s)
	}
	m.log.Info("session ended", zap.Error(err))
	// Home closes the connection. Closing it here could discard the failure.
	err = s.send(frameFailure, encode(failure{message(err.Error()), isFatal(err)}))
	for err == nil {
		_, err = s.receive(s.ctx)
	}
}

func (m *mover) followRound(s *session) error {
	var round start
	if err := s.expect(frameStart, &round); err != nil {
		return err
	}

	digest, err := m.copyRound(s, round)
	if err != nil {
		return err
	}
	if err := s.sendHeartbeat(); err != nil { // with the round's last progress
		return err
	}
	return s.send(frameResult, encode(digest))
}
