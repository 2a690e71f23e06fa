//go:build linux

package names

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

const (
	// queryTimeout is when a client gets SERVFAIL. It is below the 5 s after which resolvers retry.
	queryTimeout = 4500 * time.Millisecond
	// initialUDPTimeout is the timeout of the first upstream attempt over UDP. It grows by half with each retry.
	initialUDPTimeout = time.Second
	// newPodTimeout is how long a query from an unknown pod address waits for the table. The kubelet reports the IP of
	// a new pod within a second or two of its start.
	newPodTimeout = 3 * time.Second
	// unknownClientTTL is how long queries from a client skip that wait after it has timed out.
	unknownClientTTL  = time.Minute
	maxUnknownClients = 1024

	maxUDPQuerySize = 4096 // bytes
)

// Options configures a Server.
type Options struct {
	Log *zap.Logger
	// Domain is the cluster domain, for example cluster.local.
	Domain string
	// Set translates the names of Services that other clusters export.
	Set ClusterSet
}

// Stats are the cumulative query counters of a Server.
type Stats struct {
	// Asked counts all queries, Renamed those forwarded under a different name, Failed those that upstream did not
	// answer, and Refused those dropped by the concurrency limits.
	Asked, Renamed, Failed, Refused uint64
}

// Server is a DNS forwarder. Create it with New. It is safe for concurrent use.
type Server struct {
	log          *zap.Logger
	recovery     *recovery.Reporter
	zones        zones
	domain       string
	set          ClusterSet
	queryLimiter *limiter
	connLimiter  *limiter // TCP connections

	queries, rewritten, failed, refused atomic.Uint64

	mu             sync.Mutex
	table          *Table                   // guarded by mu; nil before Set
	replaced       chan struct{}            // guarded by mu; closed when table is replaced
	unknownClients map[netip.Addr]time.Time // guarded by mu; the values are expiry times
}

// New returns a Server. It serves queries after Set and Run have been called.
func New(o Options) *Server {
	return &Server{
		log: o.Log, recovery: recovery.New(o.Log, "dns"), zones: zonesOf(o.Domain), domain: o.Domain, set: o.Set,
		queryLimiter: newLimiter(maxQueries, maxQueriesPerSource),
		connLimiter:  newLimiter(maxConnections, maxConnectionsPerSource), replaced: make(chan struct{}),
		unknownClients: map[netip.Addr]time.Time{},
	}
}

// Set replaces the table for subsequent queries. It does not block.
func (s *Server) Set(t Table) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.table = &t
	close(s.replaced)
	s.replaced = make(chan struct{})
}

// Stats returns the current counters.
func (s *Server) Stats() Stats {
	return Stats{Asked: s.queries.Load(), Renamed: s.rewritten.Load(), Failed: s.failed.Load(), Refused: s.refused.Load()}
}

// Run serves DNS on addrs over UDP and TCP until ctx is cancelled: on Port for pods, on SetPort for DNS servers, and
// on PeerPort for peers. The addresses need not be assigned yet. During a restart, the old and the new process may both listen.
func (s *Server) Run(ctx context.Context, addrs []netip.Addr) error {
	pods, err := listen(ctx, addrs, Port)
	if err != nil {
		return err
	}

	servers, err := listen(ctx, addrs, SetPort)
	if err != nil {
		// pods are still served
		s.log.Warn("cannot serve cluster set queries from the cluster's DNS servers on this node", zap.Error(err))
	}

	peers, err := listen(ctx, addrs, PeerPort)
	if err != nil {
		s.log.Warn("cannot serve DNS zones to peers on this node", zap.Error(err))
	}
	return s.serve(ctx, pods, servers, peers)
}

// serve serves pods, DNS servers and peers on their sockets, and takes ownership of the sockets.
func (s *Server) serve(ctx context.Context, pods, servers, peers sockets) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	group, ctx := errgroup.WithContext(ctx)
	start := func(server *dns.Server, respond queryHandler, tcp bool) {
		server.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, m *dns.Msg) { s.handle(ctx, w, m, respond, tcp) })
		started := make(chan struct{})
		server.NotifyStartedFunc = func() { close(started) }
		done := make(chan struct{})
		group.Go(func() error {
			defer close(done)
			return server.ActivateAndServe()
		})

		group.Go(func() error {
			select {
			case <-done: // the server failed or could not start
				return nil
			case <-started:
			}

			select {
			case <-done:
			case <-ctx.Done():
				_ = server.Shutdown() // fails only if the server has already stopped
			}
			return nil
		})
	}

	for _, port := range []struct {
		sockets
		respond queryHandler
	}{{pods, s.servePod}, {servers, s.serveClusterDNS}, {peers, s.servePeer}} {
		for _, p := range port.packets {
			start(&dns.Server{PacketConn: p, UDPSize: maxUDPQuerySize}, port.respond, false)
		}
		for _, l := range port.listeners {
			start(&dns.Server{Listener: limitedListener{l, s.connLimiter}}, port.respond, true)
		}
	}

	if err := group.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("serve DNS: %w", err)
	}
	return nil
}

// queryHandler returns the response to a query that has exactly one question.
type queryHandler func(ctx context.Context, from netip.Addr, query *dns.Msg, tcp bool) *dns.Msg

// handle serves one query. A query over the limit is dropped, because UDP clients retry; a TCP connection is closed.
func (s *Server) handle(ctx context.Context, w dns.ResponseWriter, query *dns.Msg, respond queryHandler, tcp bool) {
	defer s.recovery.Recover()
	from := sourceOf(w.RemoteAddr())
	s.queries.Add(1)
	if len(query.Question) != 1 { // package dns checks only the count in the header
		_ = w.WriteMsg((&dns.Msg{}).SetRcodeFormatError(query)) // a malformed query is not worth a log line
		return
	}

	if !s.queryLimiter.tryAcquire(from) {
		s.refused.Add(1)
		if tcp {
			_ = w.Close()
		}
		return
	}
	defer s.queryLimiter.release(from)

	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	resp := respond(ctx, from, query, tcp)
	truncate(query, resp, tcp)
	if err := w.WriteMsg(resp); err != nil {
		s.log.Debug("cannot send DNS response", zap.String("question", query.Question[0].Name), zap.Error(err))
	}
}

// servePod resolves a pod's query with the pod's name translation.
func (s *Server) servePod(ctx context.Context, from netip.Addr, query *dns.Msg, tcp bool) *dns.Msg {
	if !isForwardable(query) {
		return (&dns.Msg{}).SetRcode(query, dns.RcodeRefused)
	}
	table, names := s.lookupClient(ctx, from)
	return s.forward(ctx, table.Upstream, names, query, tcp)
}

// serveClusterDNS resolves queries from the cluster's DNS servers. It refuses names outside the cluster set domain,
// because forwarding them would loop.
func (s *Server) serveClusterDNS(ctx context.Context, _ netip.Addr, query *dns.Msg, tcp bool) *dns.Msg {
	if !isForwardable(query) || !s.set.contains(query.Question[0].Name) {
		return (&dns.Msg{}).SetRcode(query, dns.RcodeRefused)
	}
	s.mu.Lock()
	table := s.table
	s.mu.Unlock()
	if table == nil {
		return (&dns.Msg{}).SetRcode(query, dns.RcodeServerFailure)
	}
	return s.forward(ctx, table.Upstream, nil, query, tcp)
}

// isForwardable reports whether a message is a standard query other than a zone transfer.
func isForwardable(query *dns.Msg) bool {
	qtype := query.Question[0].Qtype
	return query.Opcode == dns.OpcodeQuery && qtype != dns.TypeAXFR && qtype != dns.TypeIXFR
}

// forward resolves a query upstream, translating it with names, which may be nil.
func (s *Server) forward(ctx context.Context, upstream []netip.AddrPort, names *Names, query *dns.Msg, tcp bool) *dns.Msg {
	r, ok := s.translate(names, query.Question[0].Name)
	if !ok {
		return (&dns.Msg{}).SetRcode(query, dns.RcodeNameError)
	}
	if r.upstreamName != r.clientName {
		s.rewritten.Add(1)
	}
	if _, ok := dns.IsDomainName(r.upstreamName); !ok { // the local name is too long to exist
		return (&dns.Msg{}).SetRcode(query, dns.RcodeNameError)
	}

	resp, err := s.resolve(ctx, upstream, r, query, tcp)
	if err != nil {
		s.failed.Add(1)
		s.log.Debug("cluster DNS query failed", zap.String("question", r.upstreamName), zap.Error(err))
		return (&dns.Msg{}).SetRcode(query, dns.RcodeServerFailure)
	}

	s.set.hideDerived(resp, s.domain)
	resp.Id = query.Id
	resp.Question = slices.Clone(query.Question)
	return resp
}

// translate returns the upstream query for a name. ok is false for a name in the cluster set's zone that cannot exist.
func (s *Server) translate(names *Names, name string) (r rewrite, ok bool) {
	if !s.set.contains(name) {
		return newRewrite(s.zones, names, name), true
	}
	i, ok := s.set.parse(name, s.domain)
	if !ok {
		return rewrite{}, false
	}
	return i.newRewrite(s.zones, names, name), true
}

// truncate cuts a response to the size that the client accepts. Home names may be longer than local names.
func truncate(query, resp *dns.Msg, tcp bool) {
	size := dns.MinMsgSize
	if opt := query.IsEdns0(); opt != nil {
		size = max(size, int(opt.UDPSize()))
	}
	if tcp {
		size = dns.MaxMsgSize
	}
	resp.Truncate(size)
}

// lookupClient returns the table and the client's name translation, or nil if it has none. It waits up to newPodTimeout
// for an unknown pod to appear in the table.
func (s *Server) lookupClient(ctx context.Context, from netip.Addr) (Table, *Names) {
	ctx, cancel := context.WithTimeout(ctx, newPodTimeout)
	defer cancel()

	for {
		s.mu.Lock()
		table := s.table
		replaced := s.replaced
		until := s.unknownClients[from]
		s.mu.Unlock()

		if table != nil {
			names, known := table.Askers[from]
			isPod := slices.ContainsFunc(table.Pods, func(p netip.Prefix) bool { return p.Contains(from) })
			if known || !isPod || time.Now().Before(until) {
				return *table, names
			}
		}

		select {
		case <-replaced:
		case <-ctx.Done():
			if table == nil {
				return Table{}, nil
			}
			s.recordUnknownClient(from)
			return *table, nil
		}
	}
}

func (s *Server) recordUnknownClient(a netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unknownClients) >= maxUnknownClients {
		clear(s.unknownClients)
	}
	s.unknownClients[a] = time.Now().Add(unknownClientTTL)
}

func sourceOf(a net.Addr) netip.Addr {
	var from netip.AddrPort
	switch a := a.(type) {
	case *net.UDPAddr:
		from = a.AddrPort()
	case *net.TCPAddr:
		from = a.AddrPort()
	}
	return from.Addr().Unmap().WithZone("")
}
