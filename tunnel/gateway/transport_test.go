//go:build linux

package gateway

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"
)

// TestTransport_CorruptVersion: a pool survives a valid message whose encryption version is changed to 0.
func TestTransport_CorruptVersion(t *testing.T) {
	n := newSocketNetwork(t, "g1")
	n.start("g1", 1, make([]byte, 32))
	exchange := func(request []byte) []byte {
		conn, err := net.Dial("tcp", netip.AddrPortFrom(n.addr("g1"), n.port).String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		if _, err := conn.Write(request); err != nil {
			t.Fatal(err)
		}

		response, _ := io.ReadAll(conn) // a reset also ends it
		return response
	}

	encrypted := exchange([]byte{0}) // the response is an encrypted error
	if len(encrypted) <= streamVersionOffset || encrypted[streamVersionOffset] != encryptionVersion {
		t.Fatalf("memberlist's stream format has changed: % x", encrypted)
	}

	encrypted[streamVersionOffset] = 0
	exchange(encrypted)
	if len(exchange([]byte{0})) == 0 {
		t.Error("the pool no longer answers")
	}
}

func TestTransport_DropsPacketsOfOtherVersions(t *testing.T) {
	tr, err := newTransport(netip.MustParseAddrPort("127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tr.Shutdown() }()

	for _, version := range []byte{0, encryptionVersion} {
		if _, err := tr.WriteTo([]byte{version}, tr.packets.LocalAddr().String()); err != nil {
			t.Fatal(err)
		}
	}

	select {
	case p := <-tr.PacketCh():
		if p.Buf[0] != encryptionVersion {
			t.Errorf("a packet of version %d passed", p.Buf[0])
		}
	case <-time.After(time.Minute):
		t.Fatal("no packet passed")
	}
}

// endlessConn delivers an endless message.
type endlessConn struct{ net.Conn }

func (endlessConn) Close() error { return nil }

func (endlessConn) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = encryptionVersion
	}
	return len(p), nil
}

// TestStream_SharesOneBudget: streams together read at most maxBuffered bytes, and a closed stream returns its part.
func TestStream_SharesOneBudget(t *testing.T) {
	var buffered atomic.Int64
	first := &stream{Conn: endlessConn{}, buffered: &buffered}
	second := &stream{Conn: endlessConn{}, buffered: &buffered}
	if _, err := io.CopyN(io.Discard, first, maxBuffered-1); err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(io.Discard, second, 100); !errors.Is(err, errBufferLimit) {
		t.Errorf("read beyond the budget: got %v, want the buffer limit error", err)
	}

	_ = first.Close()
	_ = first.Close()
	_ = second.Close()
	if left := buffered.Load(); left != 0 {
		t.Errorf("%d bytes are still counted after the streams were closed", left)
	}
}
