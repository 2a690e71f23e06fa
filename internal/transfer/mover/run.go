//go:build linux

package mover

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

type timing struct {
	heartbeat time.Duration
	silence   time.Duration // after which a session is dead
	connect   time.Duration // timeout of a dial or a handshake
	retry     time.Duration // between sessions
	minPause  time.Duration // between rounds, once they no longer get shorter
	now       func() time.Time
	settle    time.Duration // for which a file must be unchanged before a read proves its content
}

// mover is what both ends have in common.
type mover struct {
	config  Config
	keys    Keys
	peerTLS *tls.Config
	timing  timing
	log     *zap.Logger
	volumes []volume
	tracker *tracker // of a sender that skips unchanged files
	// copy runs this end's part of a round, and returns its digest. It is never called concurrently.
	copy func(*session, start) (string, error)
}

// Run runs a mover until ctx is done. It closes the listener.
func Run(ctx context.Context, config Config, keys Keys, listener net.Listener, log *zap.Logger) error {
	defer func() { _ = listener.Close() }()
	m, err := newMover(config, keys, log)
	if err != nil {
		return err
	}
	defer m.close()
	return m.run(ctx, listener)
}

func newMover(config Config, keys Keys, log *zap.Logger) (*mover, error) {
	peerTLS, err := keys.tlsConfig(peerKey)
	if err != nil {
		return nil, err
	}

	m := &mover{config: config, keys: keys, peerTLS: peerTLS, log: log, timing: timing{
		heartbeat: 500 * time.Millisecond, silence: 10 * time.Second, connect: 5 * time.Second, retry: time.Second,
		minPause: 2 * time.Second, settle: time.Minute, now: time.Now,
	}}
	if m.volumes, err = openVolumes(config.Volumes); err != nil {
		return nil, err
	}

	m.copy = m.send
	if config.Role == Receiver {
		m.copy = (&receiver{volumes: m.volumes, cache: sumCache{files: map[fileID]*fileSums{}}}).receive
	}
	return m, nil
}

func (m *mover) close() { closeVolumes(m.volumes) }

func openVolumes(paths []string) (volumes []volume, _ error) {
	for _, path := range paths {
		fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			closeVolumes(volumes)
			return nil, fmt.Errorf("open volume %s: %w", path, err)
		}
		volumes = append(volumes, volume{path, fd})
	}
	return volumes, nil
}

func closeVolumes(volumes []volume) {
	for _, v := range volumes {
		closeReadOnly(v.fd)
	}
}

func (m *mover) run(ctx context.Context, listener net.Listener) error {
	if m.config.Home {
		return (&home{mover: m}).run(ctx, listener)
	}
	return m.serve(ctx, listener)
}

// copyRound runs copy, and says in an error of its own which end had it.
func (m *mover) copyRound(s *session, round start) (string, error) {
	digest, err := m.copy(s, round)
	if err != nil && (s.err() == nil || (isFatal(err) && err != s.err())) {
		return "", fmt.Errorf("%s: %w", m.config.Role, err)
	}
	return digest, err
}

// abort closes conn without waiting for the other end, and discards what has not been sent.
func abort(conn net.Conn) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = conn.Close()
}
