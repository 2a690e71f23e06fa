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

// testNetwork is a cluster of pools with injectable partitions and delays.
type testNetwork struct {
	t       testing.TB
	fence   *fakeFence
	port    uint16
	names   []string
	changed chan struct{}
	memory  *memoryNetwork // nil: loopback sockets

	mu        sync.Mutex
	partition map[string]int           // by address; only nodes in the same partition communicate, and a negative value isolates a node
	sendDelay map[string]time.Duration // by sender address
	dialDelay map[string]time.Duration // by destination address
	udpClosed bool
	pools     map[string]*Pool
	stops     map[string]func()
}

// faultyTransport applies the partitions and delays of a testNetwork to one node's transport.
type faultyTransport struct {
	memberlist.Transport
	net  *testNetwork
	self string
}

func (f faultyTransport) isBlocked(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	f.net.mu.Lock()
	defer f.net.mu.Unlock()
	a := f.net.partition[f.self]
	b := f.net.partition[host]
	return a != b || a < 0
}

func (f faultyTransport) WriteTo(b []byte, address string) (time.Time, error) {
	if f.isBlocked(address) {
		return time.Now(), nil
	}

	f.net.mu.Lock()
	delay := f.net.sendDelay[f.self]
	closed := f.net.udpClosed
	f.net.mu.Unlock()

	if closed {
		return time.Now(), nil
	}
	if delay > 0 {
		b = slices.Clone(b)
		time.AfterFunc(delay, func() { _, _ = f.Transport.WriteTo(b, address) }) // like UDP: a lost packet is not reported
		return time.Now(), nil
	}
	return f.Transport.WriteTo(b, address)
}

func (f faultyTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return f.WriteTo(b, a.Addr)
}

func (f faultyTransport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	if f.isBlocked(address) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: context.DeadlineExceeded}
	}
	host, _, _ := net.SplitHostPort(address)
	f.net.mu.Lock()
	delay := f.net.dialDelay[host]
	f.net.mu.Unlock()
	<-time.After(delay)
	return f.Transport.DialTimeout(address, timeout)
}

func (f faultyTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return f.DialTimeout(a.Addr, timeout)
}

func (f faultyTransport) canConnect(addr netip.AddrPort) bool {
	switch {
	case f.isBlocked(addr.String()):
		return false
	case f.net.memory != nil:
		return f.net.memory.lookup(addr.String()) != nil
	}
	return canConnect(addr)
}

// newNetwork connects the nodes in memory. It must be called in a synctest bubble.
func newNetwork(t *testing.T, names ...string) *testNetwork {
	t.Cleanup(func() { <-time.After(time.Minute) }) // memberlist's goroutines exit when their timeouts expire
	n := newNetworkOnPort(t, 7947, names)
	n.memory = &memoryNetwork{listening: map[string]*memoryTransport{}}
	return n
}

// newSocketNetwork connects the nodes over loopback, with the real transport and clock.
func newSocketNetwork(t testing.TB, names ...string) *testNetwork {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return newNetworkOnPort(t, uint16(l.Addr().(*net.TCPAddr).Port), names)
}

func newNetworkOnPort(t testing.TB, port uint16, names []string) *testNetwork {
	n := &testNetwork{t: t, fence: &fakeFence{}, port: port, names: names, changed: make(chan struct{}, 1),
		partition: map[string]int{}, sendDelay: map[string]time.Duration{}, dialDelay: map[string]time.Duration{},
		pools: map[string]*Pool{}, stops: map[string]func(){}}
	t.Cleanup(n.stopAll)
	return n
}

func (n *testNetwork) stopAll() {
	var group sync.WaitGroup
	for _, stop := range n.stops {
		group.Go(stop)
	}
	group.Wait()
}

func (n *testNetwork) listen(addr netip.AddrPort) (memberlist.Transport, error) {
	if n.memory != nil {
		return n.memory.listen(addr), nil
	}
	return newTransport(addr)
}

func (n *testNetwork) addr(name string) netip.Addr {
	return netip.AddrFrom4([4]byte{127, 0, 77, byte(1 + slices.Index(n.names, name))})
}

// start starts a node. Nodes whose names begin with g are gateways.
func (n *testNetwork) start(name string, slots int, key []byte) *Pool {
	n.t.Helper()
	tr, err := n.listen(netip.AddrPortFrom(n.addr(name), n.port))
	if err != nil {
		n.t.Fatal(err)
	}

	faulty := faultyTransport{tr, n, n.addr(name).String()}
	log := zap.NewNop() // a benchmark prints its log even when it passes
	if _, ok := n.t.(*testing.T); ok {
		log = zaptest.NewLogger(n.t, zaptest.Level(zap.InfoLevel)).Named(name)
	}

	p := New(Config{
		Node: name, Addr: n.addr(name), Port: n.port, Key: key, Fence: n.fence, Log: log,
		Changed: func() { signal(n.changed) }, transport: faulty, canConnect: faulty.canConnect,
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

func (n *testNetwork) setPartition(partition int, names ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range names {
		n.partition[n.addr(name).String()] = partition
	}
}

// waitFor waits until cond holds for all named pools, and returns how long that took.
func (n *testNetwork) waitFor(what string, names []string, cond func(name string, p *Pool) bool) time.Duration {
	n.t.Helper()
	begin := time.Now()
	deadline := time.After(time.Minute)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()

	for {
		if !slices.ContainsFunc(names, func(name string) bool { return !cond(name, n.pools[name]) }) {
			return time.Since(begin)
		}

		select {
		case <-n.changed:
		case <-tick.C:
		case <-deadline:
			for _, name := range names {
				n.t.Logf("%s: members %+v, holders %+v", name, n.pools[name].Members(), n.pools[name].Holders())
			}
			n.t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// memoryNetwork is a network without sockets, so that pools can run in virtual time.
type memoryNetwork struct {
	mu        sync.Mutex
	listening map[string]*memoryTransport // guarded by mu; by address and port
}

func (m *memoryNetwork) listen(addr netip.AddrPort) *memoryTransport {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := &memoryTransport{memory: m, addr: addr, packets: make(chan *memberlist.Packet, 1024),
		streams: make(chan net.Conn), closed: make(chan struct{})}
	m.listening[addr.String()] = t
	return t
}

func (m *memoryNetwork) lookup(address string) *memoryTransport {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.listening[address]
}

// memoryTransport is the [memberlist.Transport] of one node in a memoryNetwork.
type memoryTransport struct {
	memory  *memoryNetwork
	addr    netip.AddrPort
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
}

func (t *memoryTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.addr.Addr().AsSlice(), int(t.addr.Port()), nil
}

func (t *memoryTransport) WriteTo(b []byte, address string) (time.Time, error) {
	if to := t.memory.lookup(address); to != nil {
		select {
		case to.packets <- &memberlist.Packet{Buf: slices.Clone(b), From: net.UDPAddrFromAddrPort(t.addr), Timestamp: time.Now()}:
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
	delete(t.memory.listening, t.addr.String())
	close(t.closed)
	return nil
}
