//go:build linux

package probe

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spillway-dev/spillway/tunnel"
)

// memoryLink is one end of an in-memory network.
type memoryLink struct {
	deliver func(packet) // to the other end
	pass    func(packet) bool
	port    uint16
}

func (p *memoryLink) write(packets []packet) []packet {
	for _, out := range packets {
		if !p.pass(out) {
			continue
		}
		time.AfterFunc(10*time.Millisecond, func() {
			p.deliver(packet{local: out.remote.Addr(), remote: netip.AddrPortFrom(out.local, p.port), message: out.message})
		})
	}
	return nil
}

func (p *memoryLink) close() {}

// newProberPair returns two connected, running probers. Packets for which pass returns false are dropped.
func newProberPair(t *testing.T, a, b Options, pass func(packet) bool) (*Prober, *Prober) {
	t.Helper()
	var ends [2]func(packet)
	connect := func(o *Options, self int) {
		o.links = func(deliver func(packet)) []packetLink {
			ends[self] = deliver
			link := &memoryLink{deliver: func(p packet) { ends[1-self](p) }, pass: pass, port: tunnel.ProbePort}
			return []packetLink{link, link}
		}
	}

	connect(&a, 0)
	connect(&b, 1)
	pa := New(a)
	pb := New(b)
	startProber(t, pb)
	startProber(t, pa)
	return pa, pb
}

func startProber(t *testing.T, p *Prober) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestProber_NotifiesBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var open atomic.Bool
		open.Store(true)
		var changes [2]atomic.Int32
		a, b := addresses()
		pa, pb := newProberPair(t, Options{Changed: func(Key) { changes[0].Add(1) }}, Options{Changed: func(Key) { changes[1].Add(1) }},
			func(packet) bool { return open.Load() })
		synctest.Wait()

		ka := Key{Peer: "b"}
		kb := Key{Peer: "a"}
		pa.Set([]Target{{Key: ka, Local: a, Remote: b, Initiate: true, MaxMTU: 1420}})
		pb.Set([]Target{{Key: kb, Local: b, Remote: a, MaxMTU: 1400}})

		expect := func(up bool, mtu int) {
			t.Helper()
			for k, p := range map[Key]*Prober{ka: pa, kb: pb} {
				s, ok := p.State(k)
				if !ok || s.Up != up || s.MTU != mtu || p.States()[k] != s || s.Since.IsZero() {
					t.Errorf("%s: state %+v, want up=%v with %d", k.Peer, s, up, mtu)
				}
			}
		}

		<-time.After(2 * time.Second)
		expect(true, 1400)
		open.Store(false)
		<-time.After(1900 * time.Millisecond)
		expect(false, 1400)
		open.Store(true)
		<-time.After(600 * time.Millisecond)
		expect(true, 1400)
		if changes[0].Load() < 3 || changes[1].Load() < 3 {
			t.Errorf("notified %d and %d times", changes[0].Load(), changes[1].Load())
		}

		// changing only MaxMTU keeps the path up
		pa.Set([]Target{{Key: ka, Local: a, Remote: b, Initiate: true, MaxMTU: 1300}})
		if s, _ := pa.State(ka); !s.Up || s.MTU != tunnel.BaseMTU {
			t.Errorf("state %+v after lowering MaxMTU, want up with the base MTU until the next search", s)
		}

		<-time.After(600 * time.Millisecond)
		if s, _ := pa.State(ka); !s.Up || s.MTU != 1300 {
			t.Errorf("state %+v after the search, want up with the new MTU", s)
		}

		pa.Set(nil)
		if s, ok := pa.State(ka); ok {
			t.Errorf("state %+v of a removed target", s)
		}

		<-time.After(1900 * time.Millisecond)
		if s, _ := pb.State(kb); s.Up {
			t.Error("responder is up although no requests arrive")
		}
	})
}

func TestProber_AnswersOnlyAllowedSources(t *testing.T) {
	for name, row := range map[string]struct {
		sources []netip.Prefix
		want    bool
	}{
		"a node of a peer":  {[]netip.Prefix{netip.MustParsePrefix("10.9.0.0/16")}, true},
		"an unknown source": {[]netip.Prefix{netip.MustParsePrefix("10.8.0.0/16")}, false},
		"by default":        {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pa, pb := newProberPair(t, Options{}, Options{}, func(packet) bool { return true })
				synctest.Wait()
				pb.Answer(row.sources)
				key := Key{Peer: "b", Slot: -1}
				pa.Set([]Target{{Key: key, Local: netip.MustParseAddr("10.9.0.1"),
					Remote: netip.MustParseAddr("10.7.0.1"), Initiate: true, MaxMTU: 1350}})
				<-time.After(3 * time.Second)
				if s, _ := pa.State(key); s.Up != row.want || s.Undecided || s.MTU != 1350 {
					t.Errorf("state %+v, want up=%v", s, row.want)
				}
			})
		})
	}
}

// proxy forwards UDP packets between two ports of ::1, dropping those above maxPayload.
type proxy struct {
	conn       *net.UDPConn
	ends       [2]netip.AddrPort
	maxPayload atomic.Int64
}

func newProxy(t *testing.T) *proxy {
	t.Helper()
	conn, err := net.ListenUDP("udp6", &net.UDPAddr{IP: net.IPv6loopback})
	if err != nil {
		t.Skip("no IPv6 here: ", err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	x := &proxy{conn: conn}
	x.maxPayload.Store(1 << 16)
	return x
}

func (x *proxy) port() uint16 { return uint16(x.conn.LocalAddr().(*net.UDPAddr).Port) }

func (x *proxy) serve() {
	buffer := make([]byte, 1<<16)
	for {
		n, from, err := x.conn.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}

		to := x.ends[0]
		if from.Port() == to.Port() {
			to = x.ends[1]
		}
		if int64(n) <= x.maxPayload.Load() {
			_, _ = x.conn.WriteToUDPAddrPort(buffer[:n], to)
		}
	}
}

// freePort returns an unused UDP port.
func freePort(t *testing.T) uint16 {
	t.Helper()
	conn, err := net.ListenUDP("udp6", &net.UDPAddr{})
	if err != nil {
		t.Skip("no IPv6 here: ", err)
	}
	defer func() { _ = conn.Close() }()
	return uint16(conn.LocalAddr().(*net.UDPAddr).Port)
}

func TestProber_OverSockets(t *testing.T) {
	x := newProxy(t)
	ports := [2]uint16{freePort(t), freePort(t)}
	for n, port := range ports {
		x.ends[n] = netip.AddrPortFrom(netip.IPv6Loopback(), port)
	}

	go x.serve()
	changed := make(chan struct{}, 1)
	notify := func(Key) { signal(changed) }
	pa := New(Options{Port: ports[0], remotePort: x.port(), Changed: notify})
	pb := New(Options{Port: ports[1],
		remotePort: x.port(), Changed: notify})
	key := Key{Peer: "other"}
	target := Target{Key: key, Local: netip.IPv6Loopback(), Remote: netip.IPv6Loopback(), MaxMTU: 8920}
	pb.Set([]Target{target})

	target.Initiate = true
	pa.Set([]Target{target})
	startProber(t, pa)
	startProber(t, pb)

	await := func(what string, ok func(State) bool) {
		t.Helper()
		for {
			a, _ := pa.State(key)
			b, _ := pb.State(key)
			if ok(a) && ok(b) {
				return
			}

			select {
			case <-changed:
			case <-time.After(time.Minute):
				t.Fatalf("not %s: %+v and %+v", what, a, b)
			}
		}
	}

	await("up", func(s State) bool { return s.Up && s.MTU == 8920 })
	x.maxPayload.Store(1400 - overheadIP6)
	await("at a lower MTU", func(s State) bool { return s.Up && s.MTU < 1400 })
	x.maxPayload.Store(100)
	await("large lost", func(s State) bool { return !s.Up && s.LargeLost })
	x.maxPayload.Store(0)
	await("down", func(s State) bool { return !s.Up && !s.LargeLost })
	x.maxPayload.Store(1 << 16)
	await("recovered", func(s State) bool { return s.Up })
}

// BenchmarkIdle_100Peers measures the CPU use of 100 healthy peers, in percent of a core, for both sides together.
func BenchmarkIdle_100Peers(b *testing.B) {
	const (
		initiatorPort = 40911
		responderPort = 40912
	)
	pa := New(Options{Port: initiatorPort, remotePort: responderPort})
	pb := New(Options{Port: responderPort, remotePort: initiatorPort})

	var ta, tb []Target
	for n := range 100 {
		x := netip.AddrFrom4([4]byte{127, 1, 0, byte(n + 1)})
		y := netip.AddrFrom4([4]byte{127, 2, 0, byte(n + 1)})
		ta = append(ta, Target{Key: Key{Slot: n}, Local: x, Remote: y, Initiate: true, MaxMTU: 1420})
		tb = append(tb, Target{Key: Key{Slot: n}, Local: y, Remote: x, MaxMTU: 1420})
	}

	pa.Set(ta)
	pb.Set(tb)
	ctx, stop := context.WithCancel(b.Context())
	defer stop()

	go func() { _ = pa.Run(ctx) }()
	go func() { _ = pb.Run(ctx) }()
	<-time.After(3 * time.Second)
	for key, s := range pa.States() {
		if !s.Up || s.MTU != 1420 {
			b.Fatalf("%v: %+v", key, s)
		}
	}

	b.ResetTimer()
	begin := time.Now()
	cpu := cpuTime(b)
	for range b.N {
		<-time.After(10 * time.Second)
	}
	b.ReportMetric(100*(cpuTime(b)-cpu).Seconds()/time.Since(begin).Seconds(), "%core")
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
