//go:build linux

package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

// packet is a message with its local and remote address.
type packet struct {
	local   netip.Addr
	remote  netip.AddrPort
	message message
}

// packetLink sends packets.
type packetLink interface {
	// write sends packets and returns those that exceed the device's MTU. Other send errors count as packet loss.
	write(packets []packet) (tooBig []packet)
	close()
}

const (
	maxBatch     = 32
	maxPacket    = 9216 // longer packets are truncated and therefore dropped
	writeTimeout = 100 * time.Millisecond
)

// udpSocket is a socket for one IP family. Its packets are never fragmented, locally or in transit. Only the device's
// MTU limits them: route MTUs and the cached path MTU are ignored, because the probes measure the path MTU.
type udpSocket struct {
	conn     *net.UDPConn
	isIPv6   bool
	overhead int
	conn4    *ipv4.PacketConn
	conn6    *ipv6.PacketConn
	out      []ipv6.Message
	headers  [maxBatch][headerSize]byte
	zeros    [maxPacket]byte
}

func openSocket(isIPv6 bool, port uint16) (*udpSocket, error) {
	network := "udp4"
	overhead := overheadIP4
	if isIPv6 {
		network = "udp6"
		overhead = overheadIP6
	}

	conn, err := net.ListenUDP(network, &net.UDPAddr{Port: int(port)})
	if err != nil {
		return nil, fmt.Errorf("listen on %s port %d: %w", network, port, err)
	}

	s := &udpSocket{conn: conn, isIPv6: isIPv6, overhead: overhead, out: make([]ipv6.Message, maxBatch)}
	if err := s.configure(); err != nil {
		return nil, errors.Join(fmt.Errorf("configure %s socket: %w", network, err), conn.Close())
	}
	return s, nil
}

func (s *udpSocket) configure() error {
	raw, err := s.conn.SyscallConn()
	if err != nil {
		return err
	}

	var setErr error
	control := func(fd uintptr) {
		if s.isIPv6 {
			setErr = errors.Join(unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE),
				unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_DONTFRAG, 1))
			return
		}
		setErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
	}

	if err := errors.Join(raw.Control(control), setErr); err != nil {
		return err
	}
	if s.isIPv6 {
		s.conn6 = ipv6.NewPacketConn(s.conn)
		return s.conn6.SetControlMessage(ipv6.FlagDst, true)
	}

	s.conn4 = ipv4.NewPacketConn(s.conn)
	return s.conn4.SetControlMessage(ipv4.FlagDst, true)
}

func (s *udpSocket) close() { _ = s.conn.Close() }

// read passes received probes to deliver until the socket is closed or ctx is cancelled. It drops other packets.
func (s *udpSocket) read(ctx context.Context, reporter *recovery.Reporter, deliver func([]packet)) {
	in := make([]ipv6.Message, maxBatch)
	for n := range in {
		in[n].Buffers = [][]byte{make([]byte, maxPacket)}
		in[n].OOB = make([]byte, 64)
	}

	packets := make([]packet, 0, maxBatch)
	handle := func(messages []ipv6.Message) {
		defer reporter.Recover()
		packets = packets[:0]
		for _, m := range messages {
			if p, ok := s.parsePacket(m); ok {
				packets = append(packets, p)
			}
		}

		if len(packets) > 0 {
			deliver(packets)
		}
	}

	for {
		n, err := s.readBatch(in)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // for example an ICMP error, which the read has cleared
			select {
			case <-ctx.Done():
				return
			case <-time.After(10 * time.Millisecond):
			}
			continue
		}
		handle(in[:n])
	}
}

func (s *udpSocket) readBatch(in []ipv6.Message) (int, error) {
	if s.isIPv6 {
		return s.conn6.ReadBatch(in, 0)
	}
	return s.conn4.ReadBatch(in, 0)
}

func (s *udpSocket) parsePacket(in ipv6.Message) (packet, bool) {
	m, err := parse(in.Buffers[0][:in.N], s.overhead)
	if err != nil {
		return packet{}, false
	}

	from, ok := in.Addr.(*net.UDPAddr)
	local := s.destination(in.OOB[:in.NN])
	if !ok || !local.IsValid() {
		return packet{}, false
	}

	remote := from.AddrPort()
	return packet{
		local:   local,
		remote:  netip.AddrPortFrom(remote.Addr().Unmap().WithZone(""), remote.Port()),
		message: m,
	}, true
}

// destination returns a packet's local address from its control message.
func (s *udpSocket) destination(oob []byte) netip.Addr {
	var to net.IP
	if s.isIPv6 {
		var c ipv6.ControlMessage
		if c.Parse(oob) == nil {
			to = c.Dst
		}
	} else {
		var c ipv4.ControlMessage
		if c.Parse(oob) == nil {
			to = c.Dst
		}
	}

	a, _ := netip.AddrFromSlice(to)
	return a.Unmap()
}

// sourceControl returns the control message that sets a packet's source address.
func (s *udpSocket) sourceControl(a netip.Addr) []byte {
	if s.isIPv6 {
		return (&ipv6.ControlMessage{Src: a.AsSlice()}).Marshal()
	}
	return (&ipv4.ControlMessage{Src: a.AsSlice()}).Marshal()
}

func (s *udpSocket) write(packets []packet) (tooBig []packet) {
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout)) // a full send buffer must not block the prober
	for len(packets) > 0 {
		n := min(len(packets), maxBatch)
		for k, p := range packets[:n] {
			p.message.encode(s.headers[k][:])
			padding := min(max(p.message.size-s.overhead-headerSize, 0), maxPacket-headerSize)
			s.out[k].Buffers = append(s.out[k].Buffers[:0], s.headers[k][:])
			if padding > 0 {
				s.out[k].Buffers = append(s.out[k].Buffers, s.zeros[:padding])
			}
			s.out[k].OOB = s.sourceControl(p.local)
			s.out[k].Addr = net.UDPAddrFromAddrPort(p.remote)
		}

		sent, err := s.writeBatch(s.out[:n])
		if err != nil || sent == 0 { // the error refers to the first packet
			if errors.Is(err, unix.EMSGSIZE) {
				tooBig = append(tooBig, packets[0])
			}
			sent = 1
		}
		packets = packets[sent:]
	}

	return tooBig
}

func (s *udpSocket) writeBatch(out []ipv6.Message) (int, error) {
	if s.isIPv6 {
		return s.conn6.WriteBatch(out, 0)
	}
	return s.conn4.WriteBatch(out, 0)
}
