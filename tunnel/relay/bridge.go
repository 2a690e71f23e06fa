//go:build linux

package relay

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

// maxBatch is the maximum number of datagrams per system call.
const maxBatch = 64

// socket is a UDP socket on loopback that is connected to a WireGuard port, read and written in batches.
type socket struct {
	*net.UDPConn
	batches *ipv4.PacketConn
}

func newSocket(c *net.UDPConn) *socket {
	_ = c.SetReadBuffer(2 << 20) // best effort: the kernel caps the size
	_ = c.SetWriteBuffer(2 << 20)
	return &socket{UDPConn: c, batches: ipv4.NewPacketConn(c)}
}

// receive calls handle for every datagram until the socket is closed. handle must copy the data that it keeps.
// ECONNREFUSED is ignored, because WireGuard may briefly not be listening.
func (s *socket) receive(handle func(datagram []byte)) error {
	messages := growBatch(nil)
	for {
		n, err := s.batches.ReadBatch(messages, 0)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			continue
		case err != nil:
			return fmt.Errorf("receive from WireGuard: %w", err)
		}

		for i := range messages[:n] {
			handle(messages[i].Buffers[0][:messages[i].N])
		}

		if n == len(messages) {
			messages = growBatch(messages)
		}
	}
}

// growBatch doubles a batch, up to maxBatch. Batches start small, so that idle and unauthenticated sessions do not cost
// 1 MiB each.
func growBatch(messages []ipv4.Message) []ipv4.Message {
	for range min(max(len(messages), 1), maxBatch-len(messages)) {
		messages = append(messages, ipv4.Message{Buffers: [][]byte{make([]byte, maxDatagram)}})
	}
	return messages
}

// send writes datagrams to WireGuard, dropping those that cannot be written.
func (s *socket) send(messages []ipv4.Message) error {
	for len(messages) > 0 {
		n, err := s.batches.WriteBatch(messages, 0)
		switch {
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("send to WireGuard: %w", err)
		case err != nil:
			n = 1
		}
		messages = messages[n:]
	}

	return nil
}

// bridge copies datagrams between a stream and a socket until either fails or the context is cancelled. It then closes
// the stream.
type bridge struct {
	stream net.Conn
	socket *socket
	queue  *queue // filled by the socket's reader
	// admit reports whether to forward a datagram from the stream. Nil admits all.
	admit func(datagram []byte) bool
	// onActivity is called after each batch in either direction.
	onActivity func()
	recovery   *recovery.Reporter
}

// errPanic is the cause of closing a connection whose handler panicked.
var errPanic = errors.New("the relay's handler panicked")

func (b *bridge) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	for _, forward := range []func() error{func() error { return b.queueToStream(ctx) }, b.streamToSocket} {
		wg.Go(func() {
			defer cancel(errPanic) // only the first cause counts
			defer b.recovery.Recover()
			cancel(forward())
		})
	}

	<-ctx.Done()
	_ = b.stream.Close() // unblocks both goroutines
	wg.Wait()
	return context.Cause(ctx)
}

// queueToStream writes queued datagrams to the stream, and flushes when the queue is empty.
func (b *bridge) queueToStream(ctx context.Context) error {
	w := bufio.NewWriterSize(b.stream, streamBuffer)
	for {
		var datagram []byte
		select {
		case <-ctx.Done():
			return nil
		case datagram = <-b.queue.c:
		}

		for more := true; more; {
			err := writeFrame(w, datagram)
			b.queue.free(datagram)
			if err != nil {
				return fmt.Errorf("write to relay connection: %w", err)
			}

			select {
			case datagram = <-b.queue.c:
			default:
				more = false
			}
		}

		if err := w.Flush(); err != nil {
			return fmt.Errorf("write to relay connection: %w", err)
		}
		b.onActivity()
	}
}

func (b *bridge) streamToSocket() error {
	r := bufio.NewReaderSize(b.stream, streamBuffer)
	messages := growBatch(nil)
	for {
		n := 0
		for n == 0 || (n < len(messages) && hasBufferedFrame(r)) {
			buf := messages[n].Buffers[0][:maxDatagram]
			size, err := readFrame(r, buf)
			if err != nil {
				return fmt.Errorf("read from relay connection: %w", err)
			}
			messages[n].Buffers[0] = buf[:size]
			if b.admit == nil || b.admit(buf[:size]) {
				n++
			}
		}

		if err := b.socket.send(messages[:n]); err != nil {
			return err
		}

		b.onActivity()
		if n == len(messages) {
			messages = growBatch(messages)
		}
	}
}

const (
	// tcpUserTimeout is how long sent bytes may stay unacknowledged. Path probes are sent every second, so it also
	// detects a connection that a middlebox dropped.
	tcpUserTimeout = 5 * time.Second
	// maxUnsentBytes bounds the unsent data in the kernel, which delays all later datagrams.
	maxUnsentBytes = 128 << 10
)

// tuneTCP sets socket options for low latency and fast failure detection. Unsupported options are ignored.
func tuneTCP(c net.Conn) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return
	}

	_ = t.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: tcpUserTimeout, Count: 3})
	raw, err := t.SyscallConn()
	if err != nil {
		return
	}

	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(tcpUserTimeout.Milliseconds()))
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes)
	})
}
