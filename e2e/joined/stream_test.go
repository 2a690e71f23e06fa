//go:build linux

package joined

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"
)

const streamInterval = 20 * time.Millisecond

// startStream opens a TCP connection to another pod that stays in use until endStream. It returns after the first reply.
func (c *caller) startStream(t testing.TB, to *caller) {
	t.Helper()
	if a := c.call(call{Proto: "stream", To: netip.AddrPortFrom(to.addr, podPort)}); a.Error != "" {
		t.Fatalf("no stream from %s to %s: %s", c.pod, to.pod, a.Error)
	}
}

// awaitStream waits until the connection completes a round trip that begins after this call.
func (c *caller) awaitStream(t testing.TB) {
	t.Helper()
	if a := c.call(call{Proto: "awaitstream"}); a.Error != "" {
		t.Fatalf("the stream of %s on %s broke: %s", c.pod, c.node, a.Error)
	}
}

// endStream fails the test unless the connection still completes a round trip. The result has Stall and Outage.
func (c *caller) endStream(t testing.TB) callResult {
	t.Helper()
	a := c.call(call{Proto: "endstream"})
	if a.Error != "" {
		t.Errorf("the stream of %s on %s broke: %s", c.pod, c.node, a.Error)
	}
	return a
}

// stream is the pod's side of startStream and endStream. Beside the TCP connection it sends UDP packets: TCP doubles its
// retransmission timeout (RFC 6298), so it can stall for twice as long as the path is down.
type stream struct {
	tcp, udp net.Conn
	stop     context.CancelFunc
	workers  sync.WaitGroup
	trips    chan struct{} // signals the start of each round trip; closed after the last

	// Written by the workers.
	stall, outage time.Duration
	err           error
}

func (s *stream) start(to netip.AddrPort) callResult {
	*s = stream{trips: make(chan struct{})}
	var err error
	if s.tcp, err = net.DialTimeout("tcp", to.String(), requestTimeout); err != nil {
		return callResult{Error: err.Error()}
	}
	if s.udp, err = net.Dial("udp", to.String()); err != nil {
		return callResult{Error: errors.Join(err, s.tcp.Close()).Error()}
	}
	if err := errors.Join(s.skipLine(), s.roundTrip()); err != nil {
		return callResult{Error: errors.Join(err, s.tcp.Close(), s.udp.Close()).Error()}
	}

	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.workers.Go(func() { s.runTCP(ctx) })
	s.workers.Go(s.sendUDP)
	s.workers.Go(s.receiveUDP)
	return callResult{}
}

func (s *stream) await() callResult {
	<-s.trips
	if _, ok := <-s.trips; !ok {
		return s.end()
	}
	return callResult{}
}

func (s *stream) end() callResult {
	s.stop()
	s.workers.Wait()
	if s.err != nil {
		return callResult{Error: s.err.Error()}
	}
	return callResult{Stall: s.stall, Outage: s.outage}
}

// skipLine reads the source address, which the server sends before it echoes.
func (s *stream) skipLine() (err error) {
	_ = s.tcp.SetDeadline(time.Now().Add(waitTimeout))
	for b := make([]byte, 1); err == nil && b[0] != '\n'; {
		_, err = s.tcp.Read(b)
	}
	return err
}

func (s *stream) roundTrip() error {
	_ = s.tcp.SetDeadline(time.Now().Add(waitTimeout))
	message := make([]byte, 100)
	if _, err := s.tcp.Write(message); err != nil {
		return err
	}
	_, err := io.ReadFull(s.tcp, message)
	return err
}

// runTCP makes round trips, the last of them after ctx has ended. Closing the sockets ends the UDP workers.
func (s *stream) runTCP(ctx context.Context) {
	defer close(s.trips)
	defer s.tcp.Close()
	defer s.udp.Close()

	tick := time.NewTicker(streamInterval)
	defer tick.Stop()

	for last := false; !last && s.err == nil; {
		<-tick.C
		last = ctx.Err() != nil
		select {
		case s.trips <- struct{}{}:
		default:
		}
		began := time.Now()
		s.err = s.roundTrip()
		s.stall = max(s.stall, time.Since(began))
	}
}

func (s *stream) sendUDP() {
	tick := time.NewTicker(streamInterval)
	defer tick.Stop()
	for range tick.C {
		if _, err := s.udp.Write([]byte("x")); errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

func (s *stream) receiveUDP() {
	for buf, last := make([]byte, 1500), time.Now(); ; {
		_, err := s.udp.Read(buf)
		s.outage = max(s.outage, time.Since(last))
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			last = time.Now()
		}
	}
}
