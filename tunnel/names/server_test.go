//go:build linux

package names

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"
	"go.uber.org/zap"
)

// fakeUpstream is a cluster DNS server. Its zone is keyed by lower-case name.
type fakeUpstream struct {
	addr    netip.AddrPort
	zone    map[string][]string
	queries atomic.Uint64
	drop    atomic.Int64                  // number of UDP queries to drop
	hold    atomic.Pointer[chan struct{}] // if set, responses wait until it is closed
}

func (u *fakeUpstream) ServeDNS(w dns.ResponseWriter, m *dns.Msg) {
	u.queries.Add(1)
	_, udp := w.RemoteAddr().(*net.UDPAddr)
	if udp && u.drop.Add(-1) >= 0 {
		return
	}
	if hold := u.hold.Load(); hold != nil {
		<-*hold
	}

	resp := (&dns.Msg{}).SetReply(m)
	size := dns.MinMsgSize
	if opt := m.IsEdns0(); opt != nil {
		size = int(opt.UDPSize())
		resp.SetEdns0(1232, opt.Do())
	}

	name := m.Question[0].Name
	lines, ok := u.zone[strings.ToLower(name)]
	if !ok {
		resp.Rcode = dns.RcodeNameError
	}

	for _, line := range lines {
		rr, _ := dns.NewRR(line)
		if strings.EqualFold(rr.Header().Name, name) {
			rr.Header().Name = name
			if rr.Header().Rrtype != m.Question[0].Qtype && rr.Header().Rrtype != dns.TypeCNAME {
				continue
			}
		}
		resp.Answer = append(resp.Answer, rr)
	}

	if udp {
		resp.Truncate(size)
	}
	_ = w.WriteMsg(resp)
}

// listenLoopback opens a UDP and a TCP socket on the same loopback port.
func listenLoopback(t testing.TB) (net.PacketConn, net.Listener, netip.AddrPort) {
	t.Helper()
	var lastErr error
	for range 20 { // the port may be taken for the other protocol
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}

		p, err := net.ListenPacket("udp", l.Addr().String())
		if err == nil {
			return p, l, l.Addr().(*net.TCPAddr).AddrPort()
		}

		lastErr = err
		_ = l.Close()
	}

	t.Fatal(lastErr)
	return nil, nil, netip.AddrPort{}
}

func newUpstream(t testing.TB, zone map[string][]string) *fakeUpstream {
	t.Helper()
	u := &fakeUpstream{zone: zone}
	p, l, addr := listenLoopback(t)
	u.addr = addr
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait) // runs last

	for _, s := range []*dns.Server{{PacketConn: p, Handler: u}, {Listener: l, Handler: u}} {
		started := make(chan struct{})
		s.NotifyStartedFunc = func() { close(started) }
		wg.Go(func() { _ = s.ActivateAndServe() })
		<-started
		t.Cleanup(func() { _ = s.Shutdown() })
	}
	return u
}

func startServer(t testing.TB) (*Server, netip.AddrPort) {
	t.Helper()
	s, addr, _ := startServerWithSetPort(t)
	return s, addr
}

// startServerWithSetPort is like startServer, and also returns the address for DNS servers.
func startServerWithSetPort(t testing.TB) (s *Server, pods, servers netip.AddrPort) {
	t.Helper()
	s = New(Options{Log: zap.NewNop(), Domain: "cluster.local", Set: testClusterSet()})
	p, l, pods := listenLoopback(t)
	ps, ls, servers := listenLoopback(t)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- s.serve(ctx, sockets{[]net.PacketConn{p}, []net.Listener{l}}, sockets{[]net.PacketConn{ps}, []net.Listener{ls}}, sockets{})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s, pods, servers
}

func newQuery(name string, qtype uint16) *dns.Msg { return (&dns.Msg{}).SetQuestion(name, qtype) }

func exchange(t testing.TB, protocol string, addr netip.AddrPort, m *dns.Msg) *dns.Msg {
	t.Helper()
	client := dns.Client{Net: protocol, Timeout: 10 * time.Second}
	resp, _, err := client.Exchange(m, addr.String())
	if err != nil {
		t.Fatalf("%s over %s: %v", m.Question[0].Name, protocol, err)
	}
	return resp
}

var loopback = netip.MustParseAddr("127.0.0.1")

func tenantTable(u *fakeUpstream, localNamespace string) Table {
	return Table{
		Upstream: []netip.AddrPort{u.addr}, Pods: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
		Askers: map[netip.Addr]*Names{loopback: Of(map[string]string{"app": localNamespace})},
	}
}

func testZone() map[string][]string {
	many := []string{}
	for i := range 60 {
		many = append(many, fmt.Sprintf("many.app-1.svc.cluster.local. 5 IN A 10.1.1.%d", i))
	}

	return map[string][]string{
		"svc.app-1.svc.cluster.local.":  {"svc.app-1.svc.cluster.local. 5 IN A 10.2.0.1", "svc.app-1.svc.cluster.local. 5 IN AAAA fd00::1"},
		"svc.app-2.svc.cluster.local.":  {"svc.app-2.svc.cluster.local. 5 IN A 10.2.0.2"},
		"svc.app.svc.cluster.local.":    {"svc.app.svc.cluster.local. 5 IN A 10.2.0.99"}, // the provider's own Service
		"many.app-1.svc.cluster.local.": many,
		"_http._tcp.svc.app-1.svc.cluster.local.": {
			"_http._tcp.svc.app-1.svc.cluster.local. 5 IN SRV 0 50 80 svc.app-1.svc.cluster.local."},
		"1.0.2.10.in-addr.arpa.": {"1.0.2.10.in-addr.arpa. 5 IN PTR svc.app-1.svc.cluster.local."},
		"out.app-1.svc.cluster.local.": {"out.app-1.svc.cluster.local. 5 IN CNAME svc.app.svc.cluster.local.",
			"svc.app.svc.cluster.local. 5 IN A 10.2.0.99"}, // upstream follows the CNAME to the provider's own Service
		"ring.app-1.svc.cluster.local.": {"ring.app-1.svc.cluster.local. 5 IN CNAME ring.app.svc.cluster.local."},
		"web.app-1.svc.cluster.local.":  {"web.app-1.svc.cluster.local. 5 IN CNAME example.com.", "example.com. 5 IN A 192.0.2.1"},
		"example.com.":                  {"example.com. 5 IN A 192.0.2.1"},
	}
}

func TestServer_Renames(t *testing.T) {
	u := newUpstream(t, testZone())
	s, addr := startServer(t)
	s.Set(tenantTable(u, "app-1"))
	for name, row := range map[string]struct {
		ask   string
		qtype uint16
		want  []string
		code  int
	}{
		"A": {"svc.app.svc.cluster.local.", dns.TypeA,
			[]string{"svc.app.svc.cluster.local.\t5\tIN\tA\t10.2.0.1"}, dns.RcodeSuccess},
		"AAAA": {"SVC.app.svc.cluster.local.", dns.TypeAAAA,
			[]string{"SVC.app.svc.cluster.local.\t5\tIN\tAAAA\tfd00::1"}, dns.RcodeSuccess},
		"SRV": {"_http._tcp.svc.app.svc.cluster.local.", dns.TypeSRV,
			[]string{"_http._tcp.svc.app.svc.cluster.local.\t5\tIN\tSRV\t0 50 80 svc.app.svc.cluster.local."}, dns.RcodeSuccess},
		"PTR": {"1.0.2.10.in-addr.arpa.", dns.TypePTR,
			[]string{"1.0.2.10.in-addr.arpa.\t5\tIN\tPTR\tsvc.app.svc.cluster.local."}, dns.RcodeSuccess},
		"NXDOMAIN":      {"none.app.svc.cluster.local.", dns.TypeA, nil, dns.RcodeNameError},
		"no data":       {"svc.app.svc.cluster.local.", dns.TypeMX, nil, dns.RcodeSuccess},
		"external name": {"example.com.", dns.TypeA, []string{"example.com.\t5\tIN\tA\t192.0.2.1"}, dns.RcodeSuccess},
		"CNAME to a home name": {"out.app.svc.cluster.local.", dns.TypeA, []string{
			"out.app.svc.cluster.local.\t5\tIN\tCNAME\tsvc.app.svc.cluster.local.",
			"svc.app.svc.cluster.local.\t5\tIN\tA\t10.2.0.1"}, dns.RcodeSuccess},
		"CNAME to an external name": {"web.app.svc.cluster.local.", dns.TypeA, []string{
			"web.app.svc.cluster.local.\t5\tIN\tCNAME\texample.com.", "example.com.\t5\tIN\tA\t192.0.2.1"}, dns.RcodeSuccess},
		"CNAME query": {"out.app.svc.cluster.local.", dns.TypeCNAME,
			[]string{"out.app.svc.cluster.local.\t5\tIN\tCNAME\tsvc.app.svc.cluster.local.",
				"svc.app.svc.cluster.local.\t5\tIN\tA\t10.2.0.99"}, dns.RcodeSuccess},
		"CNAME loop":    {"ring.app.svc.cluster.local.", dns.TypeA, nil, dns.RcodeServerFailure},
		"too long":      {strings.Repeat("a23456789.", 23) + "app.svc.cluster.local.", dns.TypeA, nil, dns.RcodeNameError},
		"zone transfer": {"cluster.local.", dns.TypeAXFR, nil, dns.RcodeRefused},
	} {
		for _, protocol := range []string{"udp", "tcp"} {
			t.Run(name+" over "+protocol, func(t *testing.T) {
				m := newQuery(row.ask, row.qtype)
				got := exchange(t, protocol, addr, m)
				if diff := cmp.Diff(row.want, recordStrings(got.Answer)); diff != "" || got.Rcode != row.code {
					t.Errorf("%s: code %s (-want +got):\n%s", row.ask, dns.RcodeToString[got.Rcode], diff)
				}
				if got.Question[0] != m.Question[0] {
					t.Errorf("the response has question %v", got.Question)
				}
			})
		}
	}

	if stats := s.Stats(); stats.Renamed == 0 || stats.Failed != 2 || stats.Refused != 0 {
		t.Errorf("stats %+v", stats)
	}
}

// TestServer_Truncates: a large response is truncated over UDP, and complete over TCP or with a larger EDNS size.
func TestServer_Truncates(t *testing.T) {
	u := newUpstream(t, testZone())
	s, addr := startServer(t)
	s.Set(tenantTable(u, "app-1"))
	const name = "many.app.svc.cluster.local."

	short := exchange(t, "udp", addr, newQuery(name, dns.TypeA))
	if !short.Truncated || len(short.Answer) >= 60 || short.IsEdns0() != nil {
		t.Errorf("truncated %v with %d answers, options %v", short.Truncated, len(short.Answer), short.IsEdns0())
	}
	if whole := exchange(t, "tcp", addr, newQuery(name, dns.TypeA)); whole.Truncated || len(whole.Answer) != 60 {
		t.Errorf("over TCP: truncated %v with %d answers", whole.Truncated, len(whole.Answer))
	}

	large := newQuery(name, dns.TypeA)
	large.SetEdns0(4096, true)
	got := exchange(t, "udp", addr, large)
	if opt := got.IsEdns0(); got.Truncated || len(got.Answer) != 60 || opt == nil || opt.UDPSize() != 1232 || !opt.Do() {
		t.Errorf("with 4096 bytes: truncated %v with %d answers, options %v", got.Truncated, len(got.Answer), opt)
	}

	for _, rr := range got.Answer {
		if rr.Header().Name != name {
			t.Fatalf("unexpected record for %s", rr.Header().Name)
		}
	}
}

// TestServer_DoesNotRewriteForOtherClients: a client that is not a twin gets upstream's response unchanged.
func TestServer_DoesNotRewriteForOtherClients(t *testing.T) {
	u := newUpstream(t, testZone())
	s, addr := startServer(t)
	s.Set(Table{Upstream: []netip.AddrPort{u.addr}, Pods: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}})
	got := exchange(t, "udp", addr, newQuery("svc.app.svc.cluster.local.", dns.TypeA))
	if diff := cmp.Diff([]string{"svc.app.svc.cluster.local.\t5\tIN\tA\t10.2.0.99"}, recordStrings(got.Answer)); diff != "" {
		t.Error(diff)
	}

	got = exchange(t, "udp", addr, newQuery("1.0.2.10.in-addr.arpa.", dns.TypePTR))
	if diff := cmp.Diff([]string{"1.0.2.10.in-addr.arpa.\t5\tIN\tPTR\tsvc.app-1.svc.cluster.local."},
		recordStrings(got.Answer)); diff != "" {
		t.Error(diff)
	}
}

// TestServer_WaitsForANewPod: a pod that sends a query before its address is known gets its home names. A pod that
// never appears in the table waits only once.
func TestServer_WaitsForANewPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Log: zap.NewNop(), Domain: "cluster.local"})
		known := tenantTable(&fakeUpstream{}, "app-1")
		unknown := known
		unknown.Askers = nil

		expect := func(what string, want *Names, wait time.Duration) {
			t.Helper()
			began := time.Now()
			if _, got := s.lookupClient(t.Context(), loopback); got != want || time.Since(began) != wait {
				t.Errorf("%s: names %v after %s, want %v after %s", what, got, time.Since(began), want, wait)
			}
		}

		time.AfterFunc(newPodTimeout/3, func() { s.Set(unknown) })
		time.AfterFunc(newPodTimeout/2, func() { s.Set(known) })
		expect("a new pod", known.Askers[loopback], newPodTimeout/2)
		s.Set(unknown)
		expect("an unknown pod", nil, newPodTimeout)
		expect("the unknown pod again", nil, 0)
	})
}

// TestServer_Retries: a lost query is retried, and a query that no upstream answers fails.
func TestServer_Retries(t *testing.T) {
	u := newUpstream(t, testZone())
	s, addr := startServer(t)
	s.Set(tenantTable(u, "app-1"))
	u.drop.Store(1)
	if got := exchange(t, "udp", addr, newQuery("svc.app.svc.cluster.local.", dns.TypeA)); len(got.Answer) != 1 {
		t.Errorf("answered %v", got)
	}

	dead := tenantTable(u, "app-1")
	p, l, closedPort := listenLoopback(t)
	_ = p.Close()
	_ = l.Close()
	dead.Upstream = []netip.AddrPort{closedPort}
	s.Set(dead)
	if got := exchange(t, "udp", addr, newQuery("svc.app.svc.cluster.local.", dns.TypeA)); got.Rcode != dns.RcodeServerFailure {
		t.Errorf("answered %v", got)
	}

	dead.Upstream = append(dead.Upstream, u.addr)
	s.Set(dead)
	if got := exchange(t, "tcp", addr, newQuery("svc.app.svc.cluster.local.", dns.TypeA)); len(got.Answer) != 1 {
		t.Errorf("with a second upstream: answered %v", got)
	}
}

// TestServer_LimitsQueriesPerSource: queries beyond a client's limit are dropped.
func TestServer_LimitsQueriesPerSource(t *testing.T) {
	u := newUpstream(t, testZone())
	hold := make(chan struct{})
	u.hold.Store(&hold)
	s, addr := startServer(t)
	s.Set(tenantTable(u, "app-1"))

	conn, err := net.Dial("udp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	packet, err := newQuery("svc.app.svc.cluster.local.", dns.TypeA).Pack()
	if err != nil {
		t.Fatal(err)
	}

	for s.Stats().Refused == 0 {
		if _, err := conn.Write(packet); err != nil {
			t.Fatal(err)
		}
	}

	s.queryLimiter.mu.Lock()
	got := s.queryLimiter.bySource[loopback]
	s.queryLimiter.mu.Unlock()

	close(hold)
	if got > maxQueriesPerSource {
		t.Errorf("%d concurrent queries exceed the limit", got)
	}
}

// TestServer_TableReplacedWhileServing: each answer is from one table, and from the new one once it is set.
func TestServer_TableReplacedWhileServing(t *testing.T) {
	u := newUpstream(t, testZone())
	s, addr := startServer(t)
	s.Set(tenantTable(u, "app-1"))
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				s.Set(tenantTable(u, fmt.Sprintf("app-%d", 1+i%2)))
			}
		}
	})

	for range 8 {
		wg.Go(func() {
			for range 50 {
				client := dns.Client{Timeout: 10 * time.Second}
				got, _, err := client.Exchange(newQuery("svc.app.svc.cluster.local.", dns.TypeA), addr.String())
				if err != nil || len(got.Answer) != 1 || got.Answer[0].Header().Name != "svc.app.svc.cluster.local." {
					t.Errorf("answered %v, %v", got, err)
				}
			}
		})
	}

	for s.Stats().Asked < 400 {
		select {
		case <-t.Context().Done():
		case <-time.After(time.Millisecond):
		}
	}

	close(stop)
	wg.Wait()
	s.Set(tenantTable(u, "app-2"))
	if got := exchange(t, "udp", addr, newQuery("svc.app.svc.cluster.local.", dns.TypeA)); got.Answer[0].(*dns.A).A.String() != "10.2.0.2" {
		t.Errorf("answered %v", got)
	}
}

// BenchmarkLatency compares a direct query to upstream with one through the forwarder.
func BenchmarkLatency(b *testing.B) {
	u := newUpstream(b, testZone())
	s, addr := startServer(b)
	s.Set(tenantTable(u, "app-1"))
	for _, row := range []struct {
		name, ask string
		addr      netip.AddrPort
	}{{"upstream", "svc.app-1.svc.cluster.local.", u.addr}, {"forwarder", "svc.app.svc.cluster.local.", addr}} {
		b.Run(row.name, func(b *testing.B) {
			client := dns.Client{}
			conn, err := client.Dial(row.addr.String())
			if err != nil {
				b.Fatal(err)
			}
			defer conn.Close()

			for b.Loop() {
				if _, _, err := client.ExchangeWithConn(newQuery(row.ask, dns.TypeA), conn); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestServer_RewritesPerClient: pods of two tenants query the same name, and each resolves its own Service.
func TestServer_RewritesPerClient(t *testing.T) {
	u := newUpstream(t, testZone())
	s, addr := startServer(t)
	table := tenantTable(u, "app-1")
	table.Askers[netip.MustParseAddr("127.0.0.2")] = Of(map[string]string{"app": "app-2"})
	s.Set(table)

	for from, want := range map[string]string{"127.0.0.1": "10.2.0.1", "127.0.0.2": "10.2.0.2"} {
		t.Run(from, func(t *testing.T) {
			client := dns.Client{Timeout: 10 * time.Second, Dialer: &net.Dialer{LocalAddr: &net.UDPAddr{IP: net.ParseIP(from)}}}
			got, _, err := client.Exchange(newQuery("svc.app.svc.cluster.local.", dns.TypeA), addr.String())
			if err != nil || len(got.Answer) != 1 || got.Answer[0].(*dns.A).A.String() != want {
				t.Errorf("client %s got %v, %v, want %s", from, got, err, want)
			}
		})
	}
}
