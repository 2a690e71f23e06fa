//go:build linux

package endpoint

import (
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/tunnel/relay"
)

// fixture is a running Chooser.
type fixture struct {
	t       *testing.T
	chooser *Chooser
	mu      sync.Mutex
	changed map[Key]int // guarded by mu
	notify  chan struct{}
}

func newFixture(t *testing.T, port uint16) *fixture {
	t.Helper()
	w := &fixture{t: t, changed: map[Key]int{}, notify: make(chan struct{}, 1)}
	w.chooser = New(Options{Port: port, Near: true, Changed: func(key Key) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.changed[key]++
		select {
		case w.notify <- struct{}{}:
		default:
		}
	}})

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { w.chooser.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		wg.Wait()
	})
	return w
}

// waitForSelection waits until the selection for a key satisfies cond.
func (w *fixture) waitForSelection(key Key, what string, cond func(Selection) bool) Selection {
	w.t.Helper()
	deadline := time.After(15 * time.Second)
	for {
		if sel := w.chooser.Current(key); cond(sel) {
			return sel
		}
		select {
		case <-w.notify:
		case <-deadline:
			w.t.Fatalf("%s: timed out with selection %+v", what, w.chooser.Current(key))
		}
	}
}

// waitForChanged waits until Changed has been called for a key the given number of times.
func (w *fixture) waitForChanged(key Key, times int) {
	w.t.Helper()
	deadline := time.After(15 * time.Second)
	for {
		w.mu.Lock()
		n := w.changed[key]
		w.mu.Unlock()

		if n >= times {
			return
		}

		select {
		case <-w.notify:
		case <-deadline:
			w.t.Fatalf("Changed was called %d times, want %d", n, times)
		}
	}
}

// advance simulates the passing of time for one path.
func (w *fixture) advance(key Key, d time.Duration) {
	w.chooser.mu.Lock()
	defer w.chooser.mu.Unlock()
	state := &w.chooser.entries[key].state
	for _, t := range []*time.Time{&state.attemptStart, &state.udpStart, &state.nextProbe, &state.lastProbe} {
		if !t.IsZero() {
			*t = t.Add(-d)
		}
	}
	w.chooser.enqueue()
}

func TestChooser_NotifiesAndRemovesPaths(t *testing.T) {
	key := Key{Peer: "berlin"}
	other := Key{Peer: "berlin", Slot: 1}
	w := newFixture(t, 51820)
	want := Selection{Addr: netip.MustParseAddrPort("192.0.2.1:51820"), Transport: UDP, Name: "192.0.2.1:51820"}
	paths := map[Key]Candidates{key: {UDP: []string{"nonsense", "192.0.2.1:51820", "[2001:db8::1]:51820", "192.0.2.1:0"}}, other: {}}
	w.chooser.Set(paths)
	w.waitForChanged(key, 1)
	w.waitForSelection(key, "first candidate", func(sel Selection) bool { return sel == want })
	w.chooser.Report(Key{Peer: "unknown"}, true)
	w.chooser.Report(key, false)
	w.advance(key, udpAttemptTimeout)
	w.waitForChanged(key, 2)
	w.waitForSelection(key, "second candidate", func(sel Selection) bool { return sel.Name == "[2001:db8::1]:51820" })
	if sel := w.chooser.Current(other); sel != (Selection{}) {
		t.Errorf("a path without candidates has selection %+v", sel)
	}

	w.chooser.Set(paths) // no change
	delete(paths, key)
	w.chooser.Set(paths)
	if sel := w.chooser.Current(key); sel != (Selection{}) {
		t.Errorf("a removed path has selection %+v", sel)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if w.changed[key] != 2 || w.changed[other] != 0 {
		t.Errorf("got Changed calls %v, want two changes of the first path only", w.changed)
	}
}

func TestChooser_ResolvesNames(t *testing.T) {
	key := Key{Peer: "berlin"}
	w := newFixture(t, 51820)
	w.chooser.Set(map[Key]Candidates{key: {UDP: []string{"localhost:51820"}}})
	sel := w.waitForSelection(key, "resolved", func(sel Selection) bool { return sel.Addr.IsValid() })
	if !sel.Addr.Addr().IsLoopback() || sel.Addr.Port() != 51820 || sel.Name != "localhost:51820" {
		t.Errorf("localhost is at %+v", sel)
	}

	w.chooser.Set(nil)
	w.chooser.Set(map[Key]Candidates{key: {UDP: []string{"unknown.invalid:51820"}, TLS: []string{"127.0.0.1:9"}}})
	w.advance(key, tlsFallbackDelay)
	w.waitForSelection(key, "a name that does not resolve",
		func(sel Selection) bool { return sel.Transport == TLS && sel.Name == "127.0.0.1:9" })
}

// TestChooser_SkipsLocalAddresses checks that an address local to this node is never a target, even if a name resolves
// to it.
func TestChooser_SkipsLocalAddresses(t *testing.T) {
	c := New(Options{Port: 51820})
	c.hosts["localhost"] = &hostEntry{addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("198.51.100.1")}}
	c.mu.Lock()
	defer c.mu.Unlock()

	got, _ := c.targetsLocked([]string{
		"127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "169.254.169.254:1", "[fe80::1]:1", "224.0.0.1:1",
		"0.0.0.0:1", "localhost:1", "192.0.2.1:1",
	})
	want := []target{{"localhost:1", netip.MustParseAddrPort("198.51.100.1:1")}, {"192.0.2.1:1", netip.MustParseAddrPort("192.0.2.1:1")}}
	if !slices.Equal(got, want) {
		t.Errorf("got targets %v, want %v", got, want)
	}
}

// TestChooser_ExcludedCIDRs: an address in an excluded CIDR is not used although a name resolves to it, also when the
// CIDR is learned later.
func TestChooser_ExcludedCIDRs(t *testing.T) {
	key := Key{Peer: "berlin"}
	public := netip.MustParseAddr("198.51.100.1")
	c := New(Options{Port: 51820})
	c.hosts["peer.example"] = &hostEntry{addrs: []netip.Addr{
		netip.MustParseAddr("10.244.1.7"), netip.MustParseAddr("::ffff:10.244.1.8"), netip.MustParseAddr("fd00:10::7%eth0"), public,
	}}
	c.Set(map[Key]Candidates{key: {UDP: []string{"peer.example:1"}}})
	c.Exclude([]netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00:10::/64")})

	want := target{"peer.example:1", netip.AddrPortFrom(public, 1)}
	if got := c.entries[key].state; !slices.Equal(got.udp, []target{want}) || got.udpTarget != want {
		t.Errorf("uses %v of %v, want only %v", got.udpTarget, got.udp, want)
	}
}

// TestChooser_ExcludedCIDRs_TLS: a relay does not connect to a name that resolves to an excluded address.
func TestChooser_ExcludedCIDRs_TLS(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	core, logs := observer.New(zap.DebugLevel)
	c := New(Options{Port: uint16(listener.Addr().(*net.TCPAddr).Port), Near: true, Log: zap.New(core)})
	c.Exclude([]netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")})
	c.Set(map[Key]Candidates{{Peer: "berlin"}: {TLS: []string{fmt.Sprint("localhost:", c.opts.Port)}}})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)

	running.Go(func() { c.Run(t.Context()) })
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(5 * time.Millisecond) {
		if attempts := logs.FilterMessage("relay is not connected").All(); len(attempts) > 0 {
			if got := fmt.Sprint(attempts[0].ContextMap()["error"]); !strings.Contains(got, "not the address of a remote host") {
				t.Errorf("the attempt ended with %q, want a refusal of the address", got)
			}
			return
		}
	}
	t.Fatal("the relay made no attempt")
}

// testDevice is a WireGuard device without a link.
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

	e := &testDevice{t: t, tun: tuntest.NewChannelTUN(), key: key, addr: netip.MustParseAddr(addr)}
	e.dev = device.NewDevice(e.tun.TUN(), conn.NewStdNetBind(), device.NewLogger(device.LogLevelSilent, ""))
	t.Cleanup(e.dev.Close)

	e.set("private_key=%s\nlisten_port=0\n", hex.EncodeToString(key[:]))
	if err := e.dev.Up(); err != nil {
		t.Fatal(err)
	}
	return e
}

func (e *testDevice) set(format string, args ...any) {
	e.t.Helper()
	if err := e.dev.IpcSet(fmt.Sprintf(format, args...)); err != nil {
		e.t.Fatal(err)
	}
}

// get returns a value from the device's configuration.
func (e *testDevice) get(name string) string {
	e.t.Helper()
	config, err := e.dev.IpcGet()
	if err != nil {
		e.t.Fatal(err)
	}

	for line := range strings.Lines(config) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func (e *testDevice) listenAddr() netip.AddrPort {
	return netip.MustParseAddrPort("127.0.0.1:" + e.get("listen_port"))
}

// resetPeer recreates the peer with an endpoint, as the engine does when the selection changes.
func (e *testDevice) resetPeer(other *testDevice, endpoint netip.AddrPort) {
	e.t.Helper()
	key := other.key.PublicKey()
	text := fmt.Sprintf("public_key=%s\nremove=true\npublic_key=%[1]s\nallowed_ip=%s/32\n", hex.EncodeToString(key[:]), other.addr)
	if endpoint.IsValid() {
		text += fmt.Sprintf("endpoint=%s\npersistent_keepalive_interval=25\n", endpoint)
	}
	e.set("%s", text)
}

// setEndpoint updates a peer's endpoint, as the engine does when it has roamed back to a relay.
func (e *testDevice) setEndpoint(other *testDevice, endpoint netip.AddrPort) {
	e.t.Helper()
	key := other.key.PublicKey()
	e.set("public_key=%s\nupdate_only=true\nendpoint=%s\n", hex.EncodeToString(key[:]), endpoint)
}

// startTraffic sends packets in both directions every 20 ms until stop is called. It signals when one arrives at b.
func startTraffic(a, b *testDevice) (arrived chan struct{}, stop func()) {
	arrived = make(chan struct{}, 1)
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(20 * time.Millisecond)
		defer ticker.Stop()

		for {
			select {
			case <-done:
				return
			case <-b.tun.Inbound:
				select {
				case arrived <- struct{}{}:
				default:
				}
			case <-a.tun.Inbound:
			case <-ticker.C:
				for _, send := range []struct {
					to     chan []byte
					packet []byte
				}{{a.tun.Outbound, tuntest.Ping(b.addr, a.addr)}, {b.tun.Outbound, tuntest.Ping(a.addr, b.addr)}} {
					select {
					case send.to <- send.packet:
					default:
					}
				}
			}
		}
	})

	return arrived, sync.OnceFunc(func() {
		close(done)
		wg.Wait()
	})
}

func waitForTraffic(t *testing.T, arrived <-chan struct{}, when string) {
	t.Helper()
	for range 2 { // the first signal may be stale
		select {
		case <-arrived:
		case <-time.After(10 * time.Second):
			t.Fatal("no packet arrived" + when)
		}
	}
}

// startServer runs a relay in front of a device.
func startServer(t *testing.T, target netip.AddrPort) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	addr := l.Addr().(*net.TCPAddr).AddrPort()
	_ = l.Close() // the server opens it again
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := (&relay.Server{Listen: addr, Target: target}).Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		wg.Wait()
	})
	return addr.String()
}

// TestChooser_FallsBackToTLSAndRecovers checks that a path uses TLS while UDP is blocked, and returns to UDP when it
// works.
func TestChooser_FallsBackToTLSAndRecovers(t *testing.T) {
	a := newTestDevice(t, "10.0.0.1")
	b := newTestDevice(t, "10.0.0.2")
	blackhole, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer blackhole.Close()
	server := startServer(t, b.listenAddr())
	key := Key{Peer: "berlin", Slot: 1}
	w := newFixture(t, a.listenAddr().Port()-1)
	blocked := Candidates{UDP: []string{blackhole.LocalAddr().String()}, TLS: []string{server}}
	w.chooser.Set(map[Key]Candidates{key: blocked})
	w.waitForChanged(key, 1)
	w.waitForSelection(key, "at first", func(sel Selection) bool { return sel.Transport == UDP })
	w.advance(key, tlsFallbackDelay)
	sel := w.waitForSelection(key, "UDP is blocked", func(sel Selection) bool { return sel.Transport == TLS })
	if sel.Name != server || !sel.Addr.Addr().IsLoopback() {
		t.Errorf("got selection %+v, want the relay", sel)
	}
	b.resetPeer(a, netip.AddrPort{}) // configure b first: a sends a handshake at once, and retries only after 5 s
	a.resetPeer(b, sel.Addr)
	arrived, stop := startTraffic(a, b)
	defer stop()
	waitForTraffic(t, arrived, "over TLS")
	w.chooser.Report(key, true)

	open := Candidates{UDP: []string{blackhole.LocalAddr().String(), b.listenAddr().String()}, TLS: []string{server}}
	w.chooser.Set(map[Key]Candidates{key: open})
	w.advance(key, udpProbeInterval)
	sel = w.waitForSelection(key, "UDP works", func(sel Selection) bool { return sel.Transport == UDP })
	if sel.Addr != b.listenAddr() {
		t.Errorf("back on UDP the selection is %+v, want the address that answered", sel)
	}
	a.resetPeer(b, sel.Addr)
	waitForTraffic(t, arrived, "over UDP again")
	w.chooser.mu.Lock()
	e := w.chooser.entries[key]
	w.chooser.mu.Unlock()
	w.waitForChanged(key, 4) // UDP, TLS, UDP, and the relay stopping
	a.setEndpoint(b, sel.Addr)
	for range 20 {
		waitForTraffic(t, arrived, "after the relay stopped")
	}
	if got := a.get("endpoint"); got != b.listenAddr().String() || b.get("endpoint") != a.listenAddr().String() {
		t.Errorf("the devices are at %s and %s, want both at each other's own port", got, b.get("endpoint"))
	}
	if !e.state.up {
		t.Error("the path went down when it returned to UDP")
	}
}

// TestCurrent_BeforeRun: a gateway that takes a slot configures its device with the endpoint at once, so that its
// handshake does not wait for the rest of the takeover.
func TestCurrent_BeforeRun(t *testing.T) {
	c := New(Options{})
	key := Key{Peer: "west"}
	c.Set(map[Key]Candidates{key: {UDP: []string{"192.0.2.1:51820", "192.0.2.2:51820"}}})
	if got := c.Current(key); got.Addr.String() != "192.0.2.1:51820" || got.Transport != UDP {
		t.Errorf("got %+v, want the first candidate", got)
	}
}
