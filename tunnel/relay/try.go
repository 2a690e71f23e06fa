//go:build linux

package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// trialTimeout is how long Try waits for a reply. An idle tunnel carries a packet about every 0.75 s.
	trialTimeout = 3 * time.Second
	// duplicateInterval is the minimum time between datagrams that a trial duplicates.
	duplicateInterval = 20 * time.Millisecond
)

// The errors of Try.
var (
	errNoAnswer        = errors.New("no answer over UDP")
	errTrialInProgress = errors.New("a UDP trial is already in progress")
)

// udpTrial tests whether UDP works, without disrupting the tunnel. It sends some datagrams over UDP just before they
// are written to the stream. If UDP is blocked, nothing is lost. Otherwise the remote WireGuard accepts the copy that
// arrives first, drops the other as a replay, and roams to the source of the first.
type udpTrial struct {
	sockets       []*net.UDPConn // an entry is nil if its socket could not be opened
	wg            sync.WaitGroup
	answered      chan int // index of the socket that was answered first
	winner        atomic.Pointer[net.UDPConn]
	nextDuplicate time.Time // accessed only by send
}

// newUDPTrial opens a socket to each address. Until close, it forwards what they receive to WireGuard.
func newUDPTrial(addrs []netip.AddrPort, wireguard *socket) *udpTrial {
	t := &udpTrial{answered: make(chan int, 1)}
	for _, a := range addrs {
		// usually fails because there is no route for the IP family
		s, _ := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(a))
		t.sockets = append(t.sockets, s)
	}

	for i, s := range t.sockets {
		if s != nil {
			t.wg.Go(func() { t.listen(i, wireguard) })
		}
	}
	return t
}

// close is idempotent.
func (t *udpTrial) close() {
	for _, s := range t.sockets {
		if s != nil {
			_ = s.Close()
		}
	}
	t.wg.Wait()
}

// send may send a datagram over UDP. It returns true if the datagram need not be written to the stream.
func (t *udpTrial) send(datagram []byte) bool {
	if w := t.winner.Load(); w != nil {
		_, _ = w.Write(datagram) // best effort
		return true
	}

	now := time.Now()
	if now.Before(t.nextDuplicate) {
		return false
	}

	t.nextDuplicate = now.Add(duplicateInterval)
	for _, s := range t.sockets {
		if s != nil {
			_, _ = s.Write(datagram) // a failure shows as a missing reply
		}
	}
	return false
}

func (t *udpTrial) listen(i int, wireguard *socket) {
	buf := make([]byte, maxDatagram)
	for {
		n, err := t.sockets[i].Read(buf)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			continue // for example ICMP port unreachable
		}

		if isForKnownPeer(buf[:n]) {
			select {
			case t.answered <- i:
			default:
			}
		}
		_, _ = wireguard.Write(buf[:n])
	}
}

// Try tests whether WireGuard datagrams are answered over UDP at any of addrs, and returns the index of the first
// address that answers. It takes up to 3 s and does not disrupt the tunnel. On success, all traffic goes to that
// address until Renew or Close. The caller should then give WireGuard that endpoint and a new session, so that packets
// still in flight through the relay do not make it roam back.
func (c *Client) Try(ctx context.Context, addrs []netip.AddrPort) (int, error) {
	t := newUDPTrial(addrs, c.socket)
	if !c.trial.CompareAndSwap(nil, t) {
		t.close()
		return 0, errTrialInProgress
	}

	timer := time.NewTimer(trialTimeout)
	defer timer.Stop()

	select {
	case i := <-t.answered:
		t.winner.Store(t.sockets[i])
		select {
		case <-c.closed: // Run may have returned before it saw this trial
		default:
			return i, nil
		}
	case <-timer.C:
	case <-c.closed:
	case <-ctx.Done():
	}

	c.endTrial()
	return 0, fmt.Errorf("try %v: %w", addrs, errNoAnswer)
}

// endTrial sends all traffic through the stream again.
func (c *Client) endTrial() {
	if t := c.trial.Swap(nil); t != nil {
		t.close()
	}
}
