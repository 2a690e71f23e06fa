package netbench

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Server responds to Run. Create it with Listen and call Serve once.
type Server struct {
	// OnPanic gets the value of a panic in a handler, and the server continues. Nil: a panic terminates the process. It
	// is a hook because the CLI imports this package, and links neither the logger nor the metrics.
	OnPanic func(value any)

	tcp *net.TCPListener
	udp *net.UDPConn
}

// Listen opens a TCP and a UDP port with the same number, for example ":5201". Port 0 picks a free one.
func Listen(ctx context.Context, address string) (*Server, error) {
	var config net.ListenConfig
	listener, err := config.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen on TCP %s: %w", address, err)
	}

	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}

	tcp := listener.(*net.TCPListener)
	udpAddress := net.JoinHostPort(host, fmt.Sprint(tcp.Addr().(*net.TCPAddr).Port))
	packets, err := config.ListenPacket(ctx, "udp", udpAddress)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen on UDP %s: %w", udpAddress, err), tcp.Close())
	}
	return &Server{tcp: tcp, udp: packets.(*net.UDPConn)}, nil
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() netip.AddrPort { return s.tcp.Addr().(*net.TCPAddr).AddrPort() }

// Serve serves until ctx is done, and then returns nil. It closes both ports and waits for its connections.
func (s *Server) Serve(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() {
		s.tcp.Close()
		s.udp.Close()
	})
	defer stop()

	var group sync.WaitGroup
	defer group.Wait()

	udpErr := make(chan error, 1)
	group.Go(func() { udpErr <- s.echoPackets() })
	for {
		conn, err := s.tcp.AcceptTCP()
		if err != nil {
			s.tcp.Close()
			s.udp.Close()
			if ctx.Err() != nil {
				return nil
			}
			return errors.Join(fmt.Errorf("accept: %w", err), <-udpErr)
		}
		group.Go(func() { s.serveConn(ctx, conn) })
	}
}

func (s *Server) echoPackets() error {
	buffer := make([]byte, 64<<10)
	for {
		n, from, err := s.udp.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read UDP: %w", err)
		}
		s.echoPacket(buffer[:n], from)
	}
}

func (s *Server) echoPacket(packet []byte, from netip.AddrPort) {
	defer s.recoverPanic()
	if bytes.HasPrefix(packet, []byte(magic)) {
		// A failed write shows as packet loss at the client.
		_, _ = s.udp.WriteToUDPAddrPort(packet, from)
	}
}

// recoverPanic must be the deferred call itself.
func (s *Server) recoverPanic() {
	if s.OnPanic == nil {
		return
	}
	if value := recover(); value != nil {
		s.OnPanic(value)
	}
}

// serveConn serves one connection. It ignores errors, which the client reports.
func (s *Server) serveConn(ctx context.Context, conn net.Conn) {
	defer s.recoverPanic()
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	_ = conn.SetDeadline(time.Now().Add(2 * maxDuration))
	mode, d, err := readHeader(conn)
	if err != nil {
		return
	}

	switch mode {
	case modeUp:
		n, err := io.Copy(io.Discard, conn)
		if err == nil {
			_, _ = conn.Write(binary.BigEndian.AppendUint64(nil, uint64(n)))
		}
	case modeDown:
		_, _ = writeFor(conn, d)
	case modeEcho:
		message := make([]byte, messageSize)
		for {
			if _, err := io.ReadFull(conn, message); err != nil {
				return
			}
			if _, err := conn.Write(message); err != nil {
				return
			}
		}
	}
}

// writeFor writes to w as fast as possible for d.
func writeFor(w io.Writer, d time.Duration) (int64, error) {
	block := make([]byte, 256<<10)
	var total int64
	for end := time.Now().Add(d); time.Now().Before(end); {
		n, err := w.Write(block)
		total += int64(n)
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
