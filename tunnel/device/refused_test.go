//go:build linux

package device

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// testDevice is a userspace device without a link.
type testDevice struct {
	*Device
	t    *testing.T
	tun  *tuntest.ChannelTUN
	key  wgtypes.Key
	addr netip.Addr
	port int
}

func newTestDevice(t *testing.T, addr string) *testDevice {
	t.Helper()
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		t.Fatal(err)
	}

	e := &testDevice{t: t, tun: tuntest.NewChannelTUN(), key: key, addr: netip.MustParseAddr(addr)}
	e.Device = newUserspace(Options{Name: addr, Log: zap.NewNop()}, e.tun.TUN())
	t.Cleanup(func() { _ = e.Close() })

	e.set("private_key=%s\nlisten_port=0\n", hexOf(key))
	if err := e.userspace.Up(); err != nil {
		t.Fatal(err)
	}

	config, err := e.userspace.IpcGet()
	if err != nil {
		t.Fatal(err)
	}

	for line := range bytes.Lines([]byte(config)) {
		_, _ = fmt.Sscanf(string(line), "listen_port=%d", &e.port)
	}
	return e
}

func hexOf(key wgtypes.Key) string { return hex.EncodeToString(key[:]) }

func (e *testDevice) set(format string, args ...any) {
	e.t.Helper()
	if err := e.userspace.IpcSet(fmt.Sprintf(format, args...)); err != nil {
		e.t.Fatal(err)
	}
}

func (e *testDevice) setPeer(key wgtypes.Key, endpoint netip.AddrPort, allowed ...string) {
	e.t.Helper()
	text := fmt.Sprintf("public_key=%s\nreplace_allowed_ips=true\n", hexOf(key))
	if endpoint.IsValid() {
		text += fmt.Sprintf("endpoint=%s\n", endpoint)
	}
	for _, a := range allowed {
		text += "allowed_ip=" + a + "\n"
	}
	e.set("%s", text)
}

// send writes a packet to the device as if its node had sent it.
func (e *testDevice) send(to, from netip.Addr) {
	e.t.Helper()
	select {
	case e.tun.Outbound <- tuntest.Ping(to, from):
	case <-time.After(30 * time.Second):
		e.t.Fatal("timed out sending a packet")
	}
}

// waitForPacket waits until the device delivers a packet.
func (e *testDevice) waitForPacket() {
	e.t.Helper()
	select {
	case <-e.tun.Inbound:
	case <-time.After(30 * time.Second):
		e.t.Fatal("timed out waiting for a packet")
	}
}

// udpProxy forwards datagrams to a target and records them. Replies go to the most recent sender.
type udpProxy struct {
	t      *testing.T
	socket *net.UDPConn
	target netip.AddrPort

	mu       sync.Mutex
	recorded [][]byte       // guarded by mu; datagrams sent to target
	from     netip.AddrPort // guarded by mu; the most recent sender
}

func newUDPProxy(t *testing.T, port int) *udpProxy {
	t.Helper()
	socket, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}

	w := &udpProxy{t: t, socket: socket, target: netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(port))}
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.run()
	}()
	t.Cleanup(func() {
		_ = socket.Close()
		<-done
	})
	return w
}

func (w *udpProxy) run() {
	buf := make([]byte, 65536)
	for {
		n, from, err := w.socket.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}

		to := w.target
		w.mu.Lock()
		if from == w.target {
			to = w.from
		} else {
			w.from = from
			w.recorded = append(w.recorded, bytes.Clone(buf[:n]))
		}
		w.mu.Unlock()
		_, _ = w.socket.WriteToUDPAddrPort(buf[:n], to)
	}
}

func (w *udpProxy) addr() netip.AddrPort { return w.socket.LocalAddr().(*net.UDPAddr).AddrPort() }

// last returns the last recorded packet of a message type.
func (w *udpProxy) last(kind uint32) []byte {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range slices.Backward(w.recorded) {
		if binary.LittleEndian.Uint32(p) == kind && (kind != device.MessageTransportType || len(p) > device.MessageKeepaliveSize) {
			return bytes.Clone(p)
		}
	}
	w.t.Fatalf("no packet of type %d was recorded", kind)
	return nil
}

func (w *udpProxy) inject(packet []byte) {
	w.t.Helper()
	if _, err := w.socket.WriteToUDPAddrPort(packet, w.target); err != nil {
		w.t.Fatal(err)
	}
}

// waitRefused waits until the device's counters equal want.
func waitRefused(t *testing.T, d *Device, want Refused) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	var got Refused
	for got = d.Refused(); got != want && time.Now().Before(deadline); got = d.Refused() {
		<-time.After(20 * time.Millisecond)
	}
	if got != want {
		t.Errorf("refused %+v, want %+v", got, want)
	}
}

func TestRefused_EachReasonIsCounted(t *testing.T) {
	for name, row := range map[string]struct {
		do   func(t *testing.T, a, b *testDevice, w *udpProxy)
		want Refused
	}{
		"only valid packets": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			for range 100 {
				a.send(b.addr, a.addr)
				b.waitForPacket()
			}
		}, Refused{}},
		"a replayed packet": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			packet := w.last(device.MessageTransportType)
			w.inject(packet)
			w.inject(packet)
		}, Refused{Data: 2}},
		"a forged packet": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			packet := w.last(device.MessageTransportType)
			packet[device.MessageTransportOffsetCounter] += 7 // not seen before
			w.inject(packet)
			packet[len(packet)-1] ^= 1
			w.inject(packet)
		}, Refused{Data: 2}},
		"a forged keepalive": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			w.inject(w.last(device.MessageTransportType)[:device.MessageKeepaliveSize])
		}, Refused{Data: 1}},
		"a packet of an unknown session": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			packet := w.last(device.MessageTransportType)
			packet[device.MessageTransportOffsetReceiver] ^= 0xff
			w.inject(packet)
		}, Refused{Data: 1}},
		"a source outside the allowed IPs": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			a.send(b.addr, netip.MustParseAddr("10.9.9.9"))
			a.send(b.addr, a.addr)
			b.waitForPacket()
		}, Refused{Sources: 1}},
		"a handshake from an unknown key": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			unknown := newTestDevice(t, "10.0.0.3")
			unknown.setPeer(b.key.PublicKey(), w.addr(), "10.0.0.2/32")
			unknown.send(b.addr, unknown.addr)
		}, Refused{Handshakes: 1}},
		"a handshake for another key": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			unknown := newTestDevice(t, "10.0.0.3")
			unknown.setPeer(unknown.key.PublicKey(), w.addr()) // ignored: the device's own key
			other := newTestDevice(t, "10.0.0.4")
			unknown.setPeer(other.key.PublicKey(), w.addr(), "10.0.0.2/32")
			unknown.send(b.addr, unknown.addr)
		}, Refused{Handshakes: 1}},
		"a replayed handshake": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			w.inject(w.last(device.MessageInitiationType))
		}, Refused{Handshakes: 1}},
		"not a WireGuard packet": {func(t *testing.T, a, b *testDevice, w *udpProxy) {
			w.inject(bytes.Repeat([]byte("x"), 100))
		}, Refused{Handshakes: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newTestDevice(t, "10.0.0.1")
			b := newTestDevice(t, "10.0.0.2")
			w := newUDPProxy(t, b.port)
			a.setPeer(b.key.PublicKey(), w.addr(), "10.0.0.2/32")
			b.setPeer(a.key.PublicKey(), netip.AddrPort{}, "10.0.0.1/32")
			a.send(b.addr, a.addr)
			b.waitForPacket()
			row.do(t, a, b, w)
			waitRefused(t, b.Device, row.want)
			a.send(b.addr, a.addr)
			b.waitForPacket()
			waitRefused(t, b.Device, row.want)
		})
	}
}

func TestRefused_IgnoresPacketsInFlight(t *testing.T) {
	var r dropCounters
	now := time.Unix(0, 0)
	for i, step := range []struct {
		received, accepted uint64
		after              time.Duration
		want               uint64
	}{
		{received: 10, want: 0},
		{received: 5, accepted: 12, after: sampleWindow, want: 3},    // the minimum gap was 3
		{received: 100, accepted: 40, after: sampleWindow, want: 63}, // missing for the whole window
		{accepted: 63, after: sampleWindow, want: 63},                // the count never decreases
	} {
		r.received.Add(step.received)
		r.accepted.Add(step.accepted)
		now = now.Add(step.after)
		if got := r.read(now).Data; got != step.want {
			t.Errorf("step %d: %d refused, want %d", i, got, step.want)
		}
	}
}
