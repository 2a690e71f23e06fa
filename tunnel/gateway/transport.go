//go:build linux

package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// transport is a [memberlist.Transport] over UDP and TCP. Memberlist's own allocates 64 KiB for every received packet
// of about 100 bytes, so an idle gateway would spend most of its CPU time on garbage collection.
type transport struct {
	packets  *net.UDPConn
	streams  *net.TCPListener
	incoming chan *memberlist.Packet
	accepted chan net.Conn
	closed   chan struct{}
	group    sync.WaitGroup
	shutdown func() error
	buffered atomic.Int64 // bytes read by open accepted streams
}

const (
	receiveBuffer    = 2 << 20 // socket buffer in bytes, for bursts from hundreds of members
	acceptRetryDelay = 100 * time.Millisecond
)

// newTransport listens on addr over UDP and TCP.
func newTransport(addr netip.AddrPort) (*transport, error) {
	streams, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(addr))
	if err != nil {
		return nil, fmt.Errorf("listen for members: %w", err)
	}

	packets, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(addr))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen for members: %w", err), streams.Close())
	}

	_ = packets.SetReadBuffer(receiveBuffer) // best effort: the kernel caps the size
	t := &transport{
		packets: packets, streams: streams, closed: make(chan struct{}),
		incoming: make(chan *memberlist.Packet), accepted: make(chan net.Conn),
	}
	t.shutdown = sync.OnceValue(func() error {
		close(t.closed)
		err := errors.Join(streams.Close(), packets.Close())
		t.group.Wait()
		return err
	})

	t.group.Go(t.receive)
	t.group.Go(t.accept)
	return t, nil
}

func (t *transport) receive() {
	buffer := make([]byte, 1<<16)
	for {
		n, from, err := t.packets.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || n == 0 {
			continue // for example an ICMP error for an earlier packet
		}
		if buffer[0] != encryptionVersion {
			continue
		}

		p := &memberlist.Packet{Buf: bytes.Clone(buffer[:n]), From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now()}
		select {
		case t.incoming <- p:
		case <-t.closed:
			return
		}
	}
}

func (t *transport) accept() {
	for {
		conn, err := t.streams.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // for example, too many open files
			select {
			case <-time.After(acceptRetryDelay):
				continue
			case <-t.closed:
				return
			}
		}

		select {
		case t.accepted <- &stream{Conn: conn, buffered: &t.buffered}:
		case <-t.closed:
			_ = conn.Close()
			return
		}
	}
}

// FinalAdvertiseAddr implements [memberlist.Transport]. The address is always configured explicitly.
func (t *transport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	a, err := netip.ParseAddr(ip)
	if err != nil {
		return nil, 0, fmt.Errorf("parse advertise address: %w", err)
	}
	return a.Unmap().AsSlice(), port, nil
}

// WriteTo implements [memberlist.Transport].
func (t *transport) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return time.Time{}, fmt.Errorf("send to a member: %w", err)
	}
	_, err = t.packets.WriteToUDPAddrPort(b, netip.AddrPortFrom(to.Addr().Unmap(), to.Port()))
	return time.Now(), err
}

// WriteToAddress implements [memberlist.NodeAwareTransport].
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}

// PacketCh implements [memberlist.Transport].
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.incoming }

// DialTimeout implements [memberlist.Transport].
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return nil, err
	}
	// A dialed stream has its own budget, so that accepted streams cannot keep this node from joining.
	return &stream{Conn: conn, buffered: &atomic.Int64{}}, nil
}

// DialAddressTimeout implements [memberlist.NodeAwareTransport].
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// StreamCh implements [memberlist.Transport].
func (t *transport) StreamCh() <-chan net.Conn { return t.accepted }

// Shutdown implements [memberlist.Transport].
func (t *transport) Shutdown() error { return t.shutdown() }
