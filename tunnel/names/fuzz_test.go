//go:build linux

package names

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/spillway-dev/spillway/internal/runtime/recovery/recoverytest"
)

// headerOnly is a query whose header counts one question, and that ends after the header.
const headerOnly = "\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00"

// oneShot is a UDP socket or a TCP connection in memory that delivers its input and then fails.
type oneShot struct {
	net.Conn // nil
	in       *bytes.Reader
	out      []byte
}

func (c *oneShot) Read(p []byte) (int, error) { return c.in.Read(p) }

func (c *oneShot) Write(p []byte) (int, error) {
	c.out = append(c.out, p...)
	return len(p), nil
}

func (c *oneShot) ReadFrom(p []byte) (int, net.Addr, error) {
	n, err := c.Read(p)
	c.in.Reset(nil) // the rest of a datagram is lost
	return n, c.RemoteAddr(), err
}

func (c *oneShot) WriteTo(p []byte, _ net.Addr) (int, error) { return c.Write(p) }
func (c *oneShot) Close() error                              { return nil }
func (c *oneShot) SetReadDeadline(time.Time) error           { return nil }
func (c *oneShot) RemoteAddr() net.Addr {
	return net.UDPAddrFromAddrPort(netip.AddrPortFrom(loopback, 1))
}

// oneShotListener accepts one connection and then fails.
type oneShotListener struct {
	net.Listener // nil
	conn         net.Conn
}

func (l *oneShotListener) Close() error { return nil }

func (l *oneShotListener) Accept() (net.Conn, error) {
	conn := l.conn
	l.conn = nil
	if conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

// deliver passes a message through the server of package dns to s, and returns the response, if any, after the handler
// has returned.
func deliver(t *testing.T, s *Server, message []byte, tcp, setPort bool) []byte {
	conn := &oneShot{in: bytes.NewReader(message)}
	pods := sockets{packets: []net.PacketConn{conn}}
	servers := sockets{}
	if tcp {
		conn.in.Reset(append(binary.BigEndian.AppendUint16(nil, uint16(len(message))), message...))
		pods = sockets{listeners: []net.Listener{&oneShotListener{conn: conn}}}
	}
	if setPort {
		pods, servers = servers, pods
	}

	_ = s.serve(t.Context(), pods, servers, sockets{}) // ends with the failure of the socket
	if tcp && len(conn.out) > 0 {
		return conn.out[2:]
	}
	return conn.out
}

func TestServer_QueryWithoutQuestion(t *testing.T) {
	s := New(Options{Log: recoverytest.Forbid(t), Domain: "cluster.local", Set: testClusterSet()})
	for _, tcp := range []bool{false, true} {
		for _, setPort := range []bool{false, true} {
			var got dns.Msg
			if err := got.Unpack(deliver(t, s, []byte(headerOnly), tcp, setPort)); err != nil ||
				got.Rcode != dns.RcodeFormatError || got.Id != 0x1234 {
				t.Errorf("tcp=%t, setPort=%t: response %v, error %v, want FORMERR", tcp, setPort, &got, err)
			}
		}
	}
}

// addressOnly is a dns.ResponseWriter that has only an address.
type addressOnly struct{ dns.ResponseWriter }

func (addressOnly) RemoteAddr() net.Addr { return &net.UDPAddr{IP: loopback.AsSlice()} }

func TestServer_RecoversFromPanic(t *testing.T) {
	s := New(Options{Log: recoverytest.Expect(t, 1), Domain: "cluster.local"})
	s.handle(t.Context(), addressOnly{}, newQuery("example.com.", dns.TypeA),
		func(context.Context, netip.Addr, *dns.Msg, bool) *dns.Msg { panic("bug") }, false)
	if s.queryLimiter.total != 0 {
		t.Errorf("%d queries still count against the limit", s.queryLimiter.total)
	}
}

// FuzzServer: no message panics the server, over UDP or TCP, at either port, and a response has the ID of its query.
func FuzzServer(f *testing.F) {
	seeds := [][]byte{nil, []byte(headerOnly), []byte(headerOnly + "\x00"), []byte(headerOnly + "\xc0\x0c\x00\x01\x00\x01")}
	for _, m := range []*dns.Msg{
		newQuery("svc.app.svc.cluster.local.", dns.TypeA), newQuery("out.app.svc.cluster.local.", dns.TypeA),
		newQuery("many.app.svc.cluster.local.", dns.TypeA).SetEdns0(600, true), newQuery("1.0.2.10.in-addr.arpa.", dns.TypePTR),
		newQuery("pod.home.svc.app.svc.clusterset.local.", dns.TypeSRV), newQuery(`a\.b.app.pod.cluster.local.`, dns.TypeANY),
		newQuery("cluster.local.", dns.TypeAXFR),
	} {
		packed, err := m.Pack()
		if err != nil {
			f.Fatal(err)
		}
		seeds = append(seeds, packed)
	}

	for _, seed := range seeds {
		for mode := range 4 {
			f.Add(seed, mode&1 != 0, mode&2 != 0)
		}
	}

	table := tenantTable(newUpstream(f, testZone()), "app-1")
	f.Fuzz(func(t *testing.T, message []byte, tcp, setPort bool) {
		message = message[:min(len(message), dns.MaxMsgSize)]
		s := New(Options{Log: recoverytest.Forbid(t), Domain: "cluster.local", Set: testClusterSet()})
		s.Set(table)
		if response := deliver(t, s, message, tcp, setPort); len(response) > 0 && !slices.Equal(response[:2], message[:2]) {
			t.Errorf("the response % x does not have the query's ID", response)
		}
	})
}
