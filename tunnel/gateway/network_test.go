//go:build linux

package gateway

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

// network is a cluster whose nodes are cut off from each other at will.
type network struct {
	t       testing.TB
	fence   *fence
	port    uint16
	names   []string
	changed chan struct{}
	memory  *memory // nil: loopback sockets

	mu    sync.Mutex
	side  map[string]int           // by address; nodes on different sides are partitioned, and a negative side is isolated
	lag   map[string]time.Duration // by address; until what it says is heard
	slow  map[string]time.Duration // by address; until it takes a connection
	pools map[string]*Pool
	stops map[string]func()
}

// gate is the transport of one node.
type gate struct {
	memberlist.Transport
	net  *network
	self string
}

func (g gate) shut(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	g.net.mu.Lock()
	defer g.net.mu.Unlock()
	a, b := g.net.side[g.self], g.net.side[host]
	return a != b || a < 0
}

func (g gate) WriteTo(b []byte, address string) (time.Time, error) {
	if g.shut(address) {
		return time.Now(), nil
	}
	g.net.mu.Lock()
	lag := g.net.lag[g.self]
	g.net.mu.Unlock()
	if lag > 0 {
		b = slices.Clone(b)
		time.AfterFunc(lag, func() { _, _ = g.Transport.WriteTo(b, address) }) // like UDP: a lost packet is not reported
		return time.Now(), nil
	}
	return g.Transport.WriteTo(b, address)
}

func (g gate) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return g.WriteTo(b, a.Addr)
}

func (g gate) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	if g.shut(address) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: context.DeadlineExceeded}
	}
	host, _, _ := net.SplitHostPort(address)
	g.net.mu.Lock()
	slow := g.net.slow[host]
	g.net.mu.Unlock()
	<-time.After(slow)
	return g.Transport.DialTimeout(address, timeout)
}

func (g gate) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return g.DialTimeout(a.Addr, timeout)
}

func (g gate) opens(at netip.AddrPort) bool {
	switch {
	case g.shut(at.String()):
		return false
	case g.net.memory != nil:
		return g.net.memory.lookup(at.String()) != nil
	}
	return opens(at)
}

// newNetwork connects the nodes in memory. It must be called in a synctest bubble.
func newNetwork(t *testing.T, names ...string) *network {
	t.Cleanup(func() { <-time.After(time.Minute) }) // memberlist's goroutines end with their timeouts
	n := networkAt(t, 7947, names)
	n.memory = &memory{listening: map[string]*memoryTransport{}}
	return n
}

// newSocketNetwork connects the nodes over loopback, with the real transport and clock.
func newSocketNetwork(t testing.TB, names ...string) *network {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return networkAt(t, uint16(l.Addr().(*net.TCPAddr).Port), names)
}

func networkAt(t testing.TB, port uint16, names []string) *network {
	n := &network{t: t, fence: &fence{}, port: port, names: names, changed: make(chan struct{}, 1),
		side: map[string]int{}, lag: map[string]time.Duration{}, slow: map[string]time.Duration{}, pools: map[string]*Pool{}, stops: map[string]func(){}}
	t.Cleanup(n.stopAll)
	return n
}

func (n *network) stopAll() {
	var group sync.WaitGroup
	for _, stop := range n.stops {
		group.Go(stop)
	}
	group.Wait()
}

func (n *network) listen(at netip.AddrPort) (memberlist.Transport, error) {
	if n.memory != nil {
		return n.memory.listen(at), nil
	}
	return newTransport(at)
}

func (n *network) addr(name string) netip.Addr {
	return netip.AddrFrom4([4]byte{127, 0, 77, byte(1 + slices.Index(n.names, name))})
}

// start starts a node; those whose name begins with g are gateways.
func (n *network) start(name string, slots int, key []byte) *Pool {
	n.t.Helper()
	by, err := n.listen(netip.AddrPortFrom(n.addr(name), n.port))
	if err != nil {
		n.t.Fatal(err)
	}
	door := gate{by, n, n.addr(name).String()}
	log := zap.NewNop() // a benchmark prints its log even when it passes
	if _, ok := n.t.(*testing.T); ok {
		log = zaptest.NewLogger(n.t, zaptest.Level(zap.InfoLevel)).Named(name)
	}
	p := New(Config{
		Node: name, Addr: n.addr(name), Port: n.port, Key: key, Fence: n.fence, Log: log,
		Changed: func() { signal(n.changed) }, transport: door, opens: door.opens,
	})
	var gateways []string
	var nodes []NodeAddr
	for _, other := range n.names {
		if other[0] == 'g' {
			gateways = append(gateways, other)
		}
		nodes = append(nodes, NodeAddr{other, n.addr(other)})
	}
	p.SetCluster(gateways, nodes, slots)
	ctx, stop := context.WithCancel(n.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := p.Run(ctx); err != nil {
			n.t.Error(err)
		}
	}()
	n.pools[name] = p
	n.stops[name] = func() {
		stop()
		<-done
	}
	return p
}

func (n *network) cut(side int, names ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range names {
		n.side[n.addr(name).String()] = side
	}
}

// await waits until all the pools named see what is wanted, and returns how long it took.
func (n *network) await(what string, names []string, seen func(name string, p *Pool) bool) time.Duration {
	n.t.Helper()
	begin := time.Now()
	late := time.After(time.Minute)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if !slices.ContainsFunc(names, func(name string) bool { return !seen(name, n.pools[name]) }) {
			return time.Since(begin)
		}
		select {
		case <-n.changed:
		case <-tick.C:
		case <-late:
			for _, name := range names {
				n.t.Logf("%s: members %+v, holders %+v", name, n.pools[name].Members(), n.pools[name].Holders())
			}
			n.t.Fatalf("not seen: %s", what)
		}
	}
}

// memory is a network without sockets, so that pools can run in virtual time.
type memory struct {
	mu        sync.Mutex
	listening map[string]*memoryTransport // guarded by mu; by address and port
}

func (m *memory) listen(at netip.AddrPort) *memoryTransport {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := &memoryTransport{memory: m, at: at, packets: make(chan *memberlist.Packet, 1024), streams: make(chan net.Conn), closed: make(chan struct{})}
	m.listening[at.String()] = t
	return t
}

func (m *memory) lookup(address string) *memoryTransport {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.listening[address]
}

// memoryTransport is the [memberlist.Transport] of one node of a memory.
type memoryTransport struct {
	memory  *memory
	at      netip.AddrPort
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
}

func (t *memoryTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.at.Addr().AsSlice(), int(t.at.Port()), nil
}

func (t *memoryTransport) WriteTo(b []byte, address string) (time.Time, error) {
	if to := t.memory.lookup(address); to != nil {
		select {
		case to.packets <- &memberlist.Packet{Buf: slices.Clone(b), From: net.UDPAddrFromAddrPort(t.at), Timestamp: time.Now()}:
		default: // the receive buffer is full
		}
	}
	return time.Now(), nil
}

func (t *memoryTransport) DialTimeout(address string, _ time.Duration) (net.Conn, error) {
	if to := t.memory.lookup(address); to != nil {
		client, server := net.Pipe()
		select {
		case to.streams <- server:
			return client, nil
		case <-to.closed:
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}

func (t *memoryTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

func (t *memoryTransport) StreamCh() <-chan net.Conn { return t.streams }

func (t *memoryTransport) Shutdown() error {
	t.memory.mu.Lock()
	defer t.memory.mu.Unlock()
	delete(t.memory.listening, t.at.String())
	close(t.closed)
	return nil
}
