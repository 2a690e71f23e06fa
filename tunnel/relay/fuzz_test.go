//go:build linux

package relay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"testing"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
	"github.com/spillway-dev/spillway/internal/runtime/recovery/recoverytest"
)

// readOnlyConn is a connection that delivers a stream.
type readOnlyConn struct {
	net.Conn // nil
	stream   io.Reader
}

func (c readOnlyConn) Read(p []byte) (int, error) { return c.stream.Read(p) }
func (c readOnlyConn) Close() error               { return nil }

// sinkSocket is connected to a loopback port of the test that discards datagrams.
func sinkSocket(t testing.TB) *socket {
	t.Helper()
	sink, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sink.Close() })

	conn, err := net.DialUDP("udp", nil, sink.LocalAddr().(*net.UDPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return newSocket(conn)
}

func newTestBridge(stream io.Reader, to *socket, log *zap.Logger, admit func([]byte) bool) *bridge {
	return &bridge{stream: readOnlyConn{stream: stream}, socket: to, queue: newQueue(), admit: admit,
		onActivity: func() {}, recovery: recovery.New(log, "relay")}
}

func TestBridge_RecoversFromPanic(t *testing.T) {
	b := newTestBridge(bytes.NewReader([]byte{0, 1, 7}), sinkSocket(t), recoverytest.Expect(t, 1), func([]byte) bool { panic("bug") })
	if err := b.run(t.Context()); !errors.Is(err, errPanic) {
		t.Errorf("the connection ended with %v", err)
	}
}

// FuzzBridge: no stream panics a bridge, and it sees exactly the complete frames before the first invalid one, however
// the stream is split.
func FuzzBridge(f *testing.F) {
	f.Add([]byte{0, 1, 4, 0, 2, 7, 7, 0, 3, 2}, uint8(3))
	f.Add([]byte{0, 1, 4, 0, 0, 0, 1, 4}, uint8(0))
	f.Add([]byte{0x40, 1, 4}, uint8(255))
	f.Add(slices.Repeat([]byte{0, 1, 4}, 3*maxBatch), uint8(255))
	to := sinkSocket(f)
	f.Fuzz(func(t *testing.T, stream []byte, chunk uint8) {
		var got, want [][]byte
		for rest := stream; len(rest) >= headerSize; {
			size := int(binary.BigEndian.Uint16(rest))
			rest = rest[headerSize:]
			if size == 0 || size > min(maxDatagram, len(rest)) {
				break
			}
			want = append(want, rest[:size])
			rest = rest[size:]
		}

		b := newTestBridge(&chunkedReader{bytes.NewReader(stream), int(chunk) + 1}, to, recoverytest.Forbid(t), func(datagram []byte) bool {
			got = append(got, bytes.Clone(datagram))
			return isForKnownPeer(datagram) || datagram[0]%2 == 0
		})
		_ = b.run(t.Context()) // every stream ends with an error
		if !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("frames %x, want %x", got, want)
		}
	})
}
