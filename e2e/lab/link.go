//go:build linux

package lab

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"
)

// CutMode is how a cut link behaves.
type CutMode string

const (
	// Refuse closes all connections and refuses new ones, like a host whose server has exited.
	Refuse CutMode = "refuse"
	// Blackhole keeps connections and accepts new ones but forwards nothing, like a network that drops every packet.
	// Pending data is delivered after Restore.
	Blackhole CutMode = "blackhole"
)

// Link is a TCP proxy in front of a cluster's API server that simulates the network between the cluster and its
// clients. It runs in the process that owns the lab. It is safe for concurrent use.
type Link struct {
	port   *port
	target string

	// callOwner sends a request to the process that owns the lab, whose proxy listens at ownerAddr. It is nil in the
	// owner.
	callOwner func(linkRequest) (LinkState, error)
	ownerAddr string

	mu     sync.Mutex // guards the following
	ln     net.Listener
	cut    CutMode       // "" when not cut
	oneWay time.Duration // half the round trip time
	open   chan struct{} // closed while data may be forwarded
	conns  map[*linkConn]struct{}
	closed bool
	wg     sync.WaitGroup
}

// newLink listens on a free port of address.
func newLink(ctx context.Context, address, target string) (*Link, error) {
	p, err := reservePort(address)
	if err != nil {
		return nil, err
	}

	l := &Link{port: p, target: target, conns: map[*linkConn]struct{}{}, open: make(chan struct{})}
	close(l.open)
	l.mu.Lock()
	defer l.mu.Unlock()

	if err := l.listenLocked(ctx); err != nil {
		p.Close()
		return nil, err
	}
	return l, nil
}

// Addr returns the proxy's IP:PORT, which never changes.
func (l *Link) Addr() string {
	if l.callOwner != nil {
		return l.ownerAddr
	}
	return l.port.addr()
}

// Cut interrupts the link until Restore.
func (l *Link) Cut(mode CutMode) error {
	if l.callOwner != nil {
		_, err := l.callOwner(linkRequest{Cut: mode})
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	switch mode {
	case Refuse:
		if l.ln != nil {
			_ = l.ln.Close()
			l.ln = nil
		}
		for c := range l.conns {
			c.close()
		}
		l.openLocked()
	case Blackhole:
		if err := l.listenLocked(context.Background()); err != nil {
			return err
		}
		if l.cut != Blackhole {
			l.open = make(chan struct{})
		}
	default:
		return fmt.Errorf("unknown cut mode %q: use %q or %q", mode, Refuse, Blackhole)
	}

	l.cut = mode
	return nil
}

// Slow adds rtt to every round trip without limiting bandwidth. A new connection costs one extra round trip, like a TCP
// handshake. Slow does not restore a cut link. An rtt of 0 removes the delay.
func (l *Link) Slow(rtt time.Duration) error {
	if rtt < 0 {
		return fmt.Errorf("round trip time %s: must not be negative", rtt)
	}
	if l.callOwner != nil {
		_, err := l.callOwner(linkRequest{RTT: &rtt})
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.oneWay = rtt / 2
	return nil
}

// Restore undoes Cut and Slow.
func (l *Link) Restore() error {
	if l.callOwner != nil {
		_, err := l.callOwner(linkRequest{Restore: true})
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.oneWay = 0
	l.openLocked()
	l.cut = ""
	return l.listenLocked(context.Background())
}

// LinkState is the configured state of a Link.
type LinkState struct {
	Cut CutMode       `json:"cut,omitempty"`
	RTT time.Duration `json:"rtt,omitempty"` // nanoseconds
}

// State returns the link's current state.
func (l *Link) State() LinkState {
	if l.callOwner != nil {
		state, _ := l.callOwner(linkRequest{}) // fails only if the owner, and so the lab, is gone
		return state
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return LinkState{Cut: l.cut, RTT: 2 * l.oneWay}
}

func (l *Link) openLocked() {
	if l.cut == Blackhole {
		close(l.open)
	}
}

// listenLocked starts the listener unless it is running or the link is closed.
func (l *Link) listenLocked(ctx context.Context) error {
	if l.ln != nil || l.closed {
		return nil
	}

	ln, err := l.port.listen(ctx)
	if err != nil {
		return fmt.Errorf("listen on %s: %w", l.Addr(), err)
	}

	l.ln = ln
	l.wg.Add(1)
	go l.accept(ln)
	return nil
}

func (l *Link) accept(ln net.Listener) {
	defer l.wg.Done()
	for {
		client, err := ln.Accept()
		if err != nil {
			return // closed
		}

		c := &linkConn{link: l, client: client, done: make(chan struct{})}
		if !l.add(ln, c) {
			_ = client.Close()
			return
		}

		go func() {
			defer l.wg.Done()
			c.run()
			l.remove(c)
		}()
	}
}

// add registers a connection, unless its listener has been closed.
func (l *Link) add(ln net.Listener, c *linkConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ln != ln {
		return false
	}
	l.conns[c] = struct{}{}
	l.wg.Add(1)
	return true
}

func (l *Link) remove(c *linkConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
}

func (l *Link) delay() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.oneWay
}

// waitUnblocked blocks while the link is in Blackhole mode. It returns false if done is closed first.
func (l *Link) waitUnblocked(done <-chan struct{}) bool {
	for {
		l.mu.Lock()
		open := l.open
		blocked := l.cut == Blackhole
		l.mu.Unlock()

		if !blocked {
			return true
		}

		select {
		case <-open:
		case <-done:
			return false
		}
	}
}

// close closes the proxy and all its connections and waits for their goroutines.
func (l *Link) close() {
	l.mu.Lock()
	l.closed = true
	if l.ln != nil {
		_ = l.ln.Close()
		l.ln = nil
	}

	for c := range l.conns {
		c.close()
	}
	l.mu.Unlock()

	l.wg.Wait()
	l.port.Close()
}
