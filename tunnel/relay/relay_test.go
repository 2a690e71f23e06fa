//go:build linux

package relay

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// timeout bounds a wait for something that is expected to happen.
const timeout = time.Minute

// testDevice is a WireGuard device with an in-memory TUN.
type testDevice struct {
	t    *testing.T
	tun  *tuntest.ChannelTUN
	dev  *device.Device
	key  wgtypes.Key
	addr netip.Addr
}

func newTestDevice(t *testing.T, addr string) *testDevice {
	t.Helper()
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		t.Fatal(err)
	}

	d := &testDevice{t: t, tun: tuntest.NewChannelTUN(), key: key, addr: netip.MustParseAddr(addr)}
	d.dev = device.NewDevice(d.tun.TUN(), conn.NewStdNetBind(), device.NewLogger(device.LogLevelSilent, ""))
	t.Cleanup(d.dev.Close)

	d.set("private_key=%s\nlisten_port=0\n", hex.EncodeToString(key[:]))
	if err := d.dev.Up(); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *testDevice) set(format string, args ...any) {
	d.t.Helper()
	if err := d.dev.IpcSet(fmt.Sprintf(format, args...)); err != nil {
		d.t.Fatal(err)
	}
}

// listenAddr returns the device's loopback address and port.
func (d *testDevice) listenAddr() netip.AddrPort {
	d.t.Helper()
	config, err := d.dev.IpcGet()
	if err != nil {
		d.t.Fatal(err)
	}
	var port uint16
	for line := range strings.Lines(config) {
		_, _ = fmt.Sscanf(line, "listen_port=%d", &port)
	}
	return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), port)
}

func (d *testDevice) addPeer(other *testDevice, endpoint netip.AddrPort) {
	d.t.Helper()
	key := other.key.PublicKey()
	text := fmt.Sprintf("public_key=%s\nallowed_ip=%s/32\n", hex.EncodeToString(key[:]), other.addr)
	if endpoint.IsValid() {
		text += fmt.Sprintf("endpoint=%s\n", endpoint)
	}
	d.set("%s", text)
}

// pingUntilReceived sends packets to other until one arrives.
func (d *testDevice) pingUntilReceived(other *testDevice) {
	d.t.Helper()
	for quiet := false; !quiet; { // drain earlier packets
		select {
		case <-other.tun.Inbound:
		case <-time.After(50 * time.Millisecond):
			quiet = true
		}
	}

	deadline := time.After(timeout)
	for {
		select {
		case d.tun.Outbound <- tuntest.Ping(other.addr, d.addr):
		case <-deadline:
			d.t.Fatal("the device does not accept packets")
		}

		select {
		case <-other.tun.Inbound:
			return
		case <-time.After(20 * time.Millisecond):
		case <-deadline:
			d.t.Fatalf("no packet came from %s to %s", d.addr, other.addr)
		}
	}
}

// startServer runs a server on loopback until the returned function is called.
func startServer(t *testing.T, listen string, target netip.AddrPort) (addr string, stop func()) {
	t.Helper()
	var l net.Listener
	for deadline := time.Now().Add(timeout); ; {
		var err error
		if l, err = net.Listen("tcp", listen); err == nil {
			break
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
		<-time.After(10 * time.Millisecond)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Server{Target: target}.serve(ctx, l) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return l.Addr().String(), stop
}

func startClient(t *testing.T, server string, wg netip.AddrPort) *Client {
	t.Helper()
	c, err := Dial(Options{Server: server, WireGuard: wg})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestRelay_CarriesWireGuardBothWaysAndReconnects(t *testing.T) {
	a := newTestDevice(t, "10.0.0.1")
	b := newTestDevice(t, "10.0.0.2")
	addr, stop := startServer(t, "127.0.0.1:0", b.listenAddr())
	c := startClient(t, addr, a.listenAddr())
	a.addPeer(b, c.LocalAddr())
	b.addPeer(a, netip.AddrPort{})
	a.pingUntilReceived(b)
	b.pingUntilReceived(a)
	if !c.Connected() {
		t.Error("packets pass, but Connected is false")
	}

	stop()
	_, _ = startServer(t, addr, b.listenAddr())
	a.pingUntilReceived(b)
	b.pingUntilReceived(a)
}

// TestClient_RefusesForbiddenAddress: Options.Refuse also applies to addresses that come from name resolution.
func TestClient_RefusesForbiddenAddress(t *testing.T) {
	a := newTestDevice(t, "10.0.0.1")
	addr, _ := startServer(t, "127.0.0.1:0", a.listenAddr())
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}

	c, err := Dial(Options{Server: "localhost:" + port, WireGuard: a.listenAddr(), Refuse: netip.Addr.IsLoopback})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if err := c.runConnection(t.Context()); !errors.Is(err, errForbiddenAddress) {
		t.Errorf("error %v, want %v", err, errForbiddenAddress)
	}
}

// TestRelay_FirstHandshakeWaitsForTheConnection uses plain sockets in place of WireGuard, which would retransmit a lost
// handshake.
func TestRelay_FirstHandshakeWaitsForTheConnection(t *testing.T) {
	a := listenUDP(t)
	b := listenUDP(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	addr := l.Addr().String()
	_ = l.Close() // the server starts later
	c := startClient(t, addr, a.LocalAddr().(*net.UDPAddr).AddrPort())
	handshake := make([]byte, device.MessageInitiationSize)
	handshake[0] = device.MessageInitiationType
	if _, err := a.WriteToUDPAddrPort(handshake, c.LocalAddr()); err != nil {
		t.Fatal(err)
	}

	for deadline := time.Now().Add(timeout); len(c.queue.c) == 0; <-time.After(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the client has not queued the handshake")
		}
	}

	_, _ = startServer(t, addr, b.LocalAddr().(*net.UDPAddr).AddrPort())
	_ = b.SetReadDeadline(time.Now().Add(timeout))
	got := make([]byte, maxDatagram)
	if n, err := b.Read(got); err != nil || !bytes.Equal(got[:n], handshake) {
		t.Errorf("received % x, %v; want the handshake", got[:n], err)
	}
}

// listenUDP opens a loopback socket until the test ends.
func listenUDP(t *testing.T) *net.UDPConn {
	t.Helper()
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	return socket
}

func TestServer_LimitsUnauthenticatedSessions(t *testing.T) {
	sink := listenUDP(t)
	_ = sink.SetReadBuffer(4 << 20)
	addr, _ := startServer(t, "127.0.0.1:0", sink.LocalAddr().(*net.UDPAddr).AddrPort())

	streams := []*tls.Conn{}
	for i := range maxUnauthenticatedPerSource + 1 {
		stream, err := connect(addr, Protocol)
		if err != nil {
			if i < maxUnauthenticatedPerSource {
				t.Fatalf("connection %d: %v", i, err)
			}
			break
		}
		defer stream.Close()
		streams = append(streams, stream)
	}
	if len(streams) != maxUnauthenticatedPerSource {
		t.Errorf("%d unauthenticated sessions from one source, want %d", len(streams), maxUnauthenticatedPerSource)
	}

	w := bufio.NewWriter(streams[0])
	datagram := make([]byte, 1024)
	for range 2 * maxUnauthenticatedBytes / len(datagram) {
		if err := writeFrame(w, datagram); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	var got int
	buf := make([]byte, 65536)
	for wait := timeout; ; wait = 500 * time.Millisecond { // after the first datagram, a pause ends the count
		_ = sink.SetReadDeadline(time.Now().Add(wait))
		n, from, err := sink.ReadFromUDPAddrPort(buf)
		if err != nil {
			break
		}
		if from.Addr() == netip.MustParseAddr("127.0.0.1") {
			t.Fatal("all sources look the same to WireGuard")
		}
		got += n
	}
	if got == 0 || got > maxUnauthenticatedBytes {
		t.Errorf("%d unauthenticated bytes were forwarded, want at most %d", got, maxUnauthenticatedBytes)
	}
}

func connect(addr, protocol string) (*tls.Conn, error) {
	return tls.DialWithDialer(&net.Dialer{Timeout: timeout}, "tcp", addr,
		&tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}})
}

func TestServer_ClosesOnProtocolViolation(t *testing.T) {
	addr, _ := startServer(t, "127.0.0.1:0", netip.MustParseAddrPort("127.0.0.1:9"))
	if stream, err := connect(addr, "h2"); err == nil {
		_ = stream.Close()
		t.Error("another protocol was accepted")
	}

	stream, err := connect(addr, Protocol)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()

	if _, err := stream.Write([]byte{0xff, 0xff, 1}); err != nil {
		t.Fatal(err)
	}

	_ = stream.SetDeadline(time.Now().Add(authenticationTimeout / 2)) // after authenticationTimeout the server closes it anyway
	if _, err := stream.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
		t.Errorf("after an invalid frame length: %v, want a closed connection", err)
	}
}

func TestSessionLimiter(t *testing.T) {
	l := sessionLimiter{bySource: map[netip.Prefix]int{}}
	a := sourcePrefix(netip.MustParseAddr("2001:db8::1"))
	b := sourcePrefix(netip.MustParseAddr("::ffff:192.0.2.1"))
	if a != sourcePrefix(netip.MustParseAddr("2001:db8::ffff:2")) || b != netip.MustParsePrefix("192.0.2.1/32") {
		t.Errorf("sources %v %v", a, b)
	}

	for range maxUnauthenticatedPerSource {
		if !l.tryAcquire(a) {
			t.Fatal("refused below the limit")
		}
	}

	if l.tryAcquire(a) {
		t.Error("admitted above the limit per source")
	}
	if !l.tryAcquire(b) {
		t.Error("one source blocks another")
	}

	l.markAuthenticated(a)
	if !l.tryAcquire(a) {
		t.Error("an authenticated session still counts for its source")
	}

	l.release(a, true)
	l.release(b, false)
	for range maxUnauthenticatedPerSource {
		l.release(a, false)
	}

	if l.sessions != 0 || l.unauthenticated != 0 || len(l.bySource) != 0 {
		t.Errorf("limiter is not empty: %+v", l)
	}

	for i := range maxUnauthenticated {
		if !l.tryAcquire(sourcePrefix(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}))) {
			t.Fatalf("refused at %d", i)
		}
	}

	if l.tryAcquire(b) {
		t.Error("admitted above the total limit of unauthenticated sessions")
	}
}

func TestFrames_RoundTrip(t *testing.T) {
	var stream bytes.Buffer
	w := bufio.NewWriter(&stream)
	sizes := []int{1, 32, 148, 1452, maxDatagram}
	for _, n := range sizes {
		if err := writeFrame(w, bytes.Repeat([]byte{byte(n)}, n)); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}

	r := bufio.NewReaderSize(&stream, streamBuffer)
	buf := make([]byte, maxDatagram)
	for i, want := range sizes {
		if n, err := readFrame(r, buf); err != nil || n != want || buf[n-1] != byte(want) {
			t.Fatalf("frame %d: %d bytes, %v; want %d", i, n, err, want)
		}
		if waiting := hasBufferedFrame(r); waiting != (i < len(sizes)-1) {
			t.Errorf("after frame %d: waiting %v", i, waiting)
		}
	}

	if _, err := readFrame(r, buf); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
}

func TestQueue_DropsTheOldest(t *testing.T) {
	q := newQueue()
	for i := range queueLength + 3 {
		q.put([]byte{byte(i >> 8), byte(i)})
	}
	first := <-q.c
	if first[1] != 3 || q.dropped.Load() != 3 {
		t.Errorf("first is %d after %d drops, want 3 and 3", first[1], q.dropped.Load())
	}
	q.free(first)
}
