//go:build linux

// Package agent implements `spillwayd node`. It combines the peerings in the API (peering/view), the holders of the
// gateway slots (tunnel/gateway), the peers' endpoints (tunnel/endpoint) and the probe results (tunnel/probe) into the
// topology that the tunnel engine programs on this node. The decisions are made in those packages and in the pure
// functions of topology.go.
package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver/httpauth"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel"
	"github.com/spillway-dev/spillway/tunnel/endpoint"
	"github.com/spillway-dev/spillway/tunnel/gateway"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

// Config configures an Agent.
type Config struct {
	// REST is the configuration for this cluster's API server. Client must be created from it.
	REST   *rest.Config
	Client kubernetes.Interface
	// Node is the name of this node. Address is the address at which other nodes reach it, and defaults to the Node's
	// first internal IP.
	Node    string
	Address netip.Addr
	// Port is the UDP port, and the TCP port for TLS, of gateway slot 0. GossipPort is the port of the membership
	// protocol. HTTPPort serves /metrics, /report, /healthz and /readyz.
	Port, GossipPort, HTTPPort uint16
	// Guard authorizes requests for /metrics and /report. If nil, all are allowed.
	Guard *httpauth.AuthFilter
	// StateFile stores the last snapshot, so that the agent can start without an API server.
	StateFile string
	// Userspace uses wireguard-go even where the kernel has WireGuard.
	Userspace bool
	// Sysctls is a writable mount of /proc/sys/net, which is the default.
	Sysctls string
	// Proxy, if set, returns the proxy for the TLS endpoint of a peer, or nil.
	Proxy func(endpoint *url.URL) (*url.URL, error)
	// DNS configures the DNS forwarder.
	DNS DNS
	Log *zap.Logger
}

// Agent manages the network of one node. Create it with New and call Run once.
type Agent struct {
	cfg            Config
	view           *view.View
	engine         *tunnel.Engine
	prober         *probe.Prober
	podProber      *probe.PodProber
	chooser        *endpoint.Chooser
	relays         *relays
	dns            *dnsForwarder
	publisher      *publisher
	lostPeers      *lostPeers
	wake           chan struct{}
	holdersChanged chan struct{} // signals that the holders of the slots have changed
	stale          atomic.Bool   // the view may have changed since the last reconcile
	lastReconcile  atomic.Int64  // end of the last reconcile, in Unix nanoseconds

	mu       sync.Mutex
	pool     *gateway.Pool    // guarded by mu; nil until the gossip key is known
	snapshot view.Snapshot    // guarded by mu; from the last reconcile
	offline  bool             // guarded by mu; snapshot comes from the state file
	holders  []string         // guarded by mu; from the last reconcile
	problems map[string]error // guarded by mu; by component

	// The remaining fields are owned by the reconcile loop.
	cancelPool        func()
	poolKey           []byte      // the gossip key that pool was started with
	poolGateway       bool        // whether pool was started as a gateway
	poolAddr          netip.Addr  // the address that pool was started with
	poolFailed        atomic.Bool // pool has stopped with an error; also written by the pool's goroutine
	keysMissingSince  time.Time   // since when this node has been a gateway without keys, or zero
	pathMTUs          map[probe.Key]pathMTU
	saved             view.Snapshot         // the content of the state file
	sessions          map[probe.Key]session // of localPaths
	localPaths        []path                // the tunnels of this node, from the last reconcile
	lastFullReconcile time.Time             // time of the last full reconcile
}

// debounceDelay is how long changes are batched before a reconcile.
const debounceDelay = 5 * time.Millisecond

// New returns an Agent that does nothing until Run is called.
func New(cfg Config) (*Agent, error) {
	a := &Agent{cfg: cfg, wake: make(chan struct{}, 1), holdersChanged: make(chan struct{}, 1),
		problems: map[string]error{}, pathMTUs: map[probe.Key]pathMTU{}}
	var err error
	if a.view, err = view.New(view.Config{
		REST: cfg.REST, Client: cfg.Client, Node: cfg.Node, DNS: !cfg.DNS.Off, Changed: a.viewChanged, Log: cfg.Log.Named("view"),
	}); err != nil {
		return nil, err
	}
	if a.engine, err = tunnel.New(tunnel.Options{Log: cfg.Log.Named("tunnel"), Userspace: cfg.Userspace,
		Sysctls: cfg.Sysctls, Changed: a.Wake}); err != nil {
		return nil, err
	}

	a.prober = probe.New(probe.Options{Log: cfg.Log.Named("probe"), Changed: func(probe.Key) { a.Wake() }})
	a.podProber = probe.NewPodProber(a.Wake)
	a.chooser = endpoint.New(endpoint.Options{Log: cfg.Log.Named("endpoint"), Port: cfg.Port, Proxy: cfg.Proxy, Changed: a.endpointChanged})
	a.relays = newRelays(cfg)
	a.dns = newDNSForwarder(cfg)
	a.publisher = newPublisher(a)
	a.lostPeers = newLostPeers()
	return a, nil
}

func (a *Agent) endpointChanged(endpoint.Key) {
	a.engine.Check()
	a.Wake()
}

func (a *Agent) viewChanged() {
	a.stale.Store(true)
	a.Wake()
}

// Wake schedules a reconcile. It does not block.
func (a *Agent) Wake() { loop.Trigger(a.wake) }

// Run runs the agent until ctx is done, and waits for its goroutines. It leaves the kernel state in place, so that an
// upgrade does not interrupt traffic on nodes that are not gateways. `spillwayd node clean` removes that state.
func (a *Agent) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	run := func(name string, f func(context.Context) error) {
		wg.Go(func() {
			if err := f(ctx); err != nil && ctx.Err() == nil {
				cancel(fmt.Errorf("%s: %w", name, err))
			}
		})
	}

	run("view", func(ctx context.Context) error {
		a.view.Run(ctx)
		return nil
	})
	run("engine", a.engine.Run)
	run("pod probes", func(ctx context.Context) error {
		a.podProber.Run(ctx)
		return nil
	})
	run("probes", func(ctx context.Context) error {
		a.runWithRetry(ctx, "probes", a.prober.Run)
		return nil
	})
	run("endpoints", func(ctx context.Context) error {
		a.chooser.Run(ctx)
		return nil
	})
	run("gateway Services", func(ctx context.Context) error {
		a.syncSlotServices(ctx)
		return nil
	})
	run("lost peers", func(ctx context.Context) error {
		a.lostPeers.run(ctx, func(err error) { a.setProblem("connections to lost peers", err) })
		return nil
	})
	run("publisher", func(ctx context.Context) error {
		a.publisher.run(ctx)
		return nil
	})
	run("node Leases", func(ctx context.Context) error {
		a.renewNodeLeases(ctx)
		return nil
	})
	run("isolation", func(ctx context.Context) error {
		a.reportIsolation(ctx)
		return nil
	})
	run("http", a.serve)

	start := a.dns.start
	run("dns", func(ctx context.Context) error {
		a.runDNS(ctx, start)
		return nil
	})
	a.reconcileLoop(ctx)
	if a.cancelPool != nil {
		a.cancelPool()
	}

	a.relays.close()
	wg.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// runWithRetry runs f until ctx is done, and restarts it one second after a failure. An agent that is being replaced
// may still hold the ports.
func (a *Agent) runWithRetry(ctx context.Context, component string, f func(context.Context) error) {
	for {
		err := f(ctx)
		if ctx.Err() != nil {
			return
		}

		a.setProblem(component, err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
			a.setProblem(component, nil)
		}
	}
}

// The cost of a reconcile grows with the number of nodes. From largeClusterNodes on, an idle agent does a full
// reconcile only every fullResyncInterval.
const (
	largeClusterNodes  = 200
	fullResyncInterval = 5 * time.Second
)

// reconcileLoop reconciles after each batch of changes, and once a second in order to reconnect to unresponsive peers.
func (a *Agent) reconcileLoop(ctx context.Context) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()

	timer := time.NewTimer(debounceDelay)
	defer timer.Stop()

	a.lastReconcile.Store(time.Now().UnixNano())
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			if a.canSkipReconcile(time.Now()) {
				a.runPeriodicChecks(a.localPaths)
				a.lastReconcile.Store(time.Now().UnixNano())
				continue
			}
		case <-a.wake:
			timer.Reset(debounceDelay)
			select {
			case <-ctx.Done():
				return
			case <-timer.C:
			}
		}

		a.reconcile(ctx)
		a.lastReconcile.Store(time.Now().UnixNano())
	}
}

// canSkipReconcile reports whether a periodic full reconcile can wait: the cluster is large, nothing has changed, and
// no failed component needs a restart.
func (a *Agent) canSkipReconcile(now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.saved.Nodes) < largeClusterNodes || now.Sub(a.lastFullReconcile) >= fullResyncInterval {
		return false
	}
	return !a.stale.Load() && len(a.problems) == 0 && !a.relays.hasFailed()
}

// reconcile hands the desired state to each component of the agent. It does not wait for the network.
func (a *Agent) reconcile(ctx context.Context) {
	s, ok := a.currentSnapshot()
	if !ok {
		return
	}
	a.ensurePool(ctx, s)
	local := a.localState(s)
	a.mu.Lock()
	if !slices.Equal(a.holders, local.holders) {
		loop.Trigger(a.holdersChanged)
	}
	countFailovers(a.holders, local.holders)
	a.snapshot = s
	a.holders = local.holders
	a.mu.Unlock()

	endpoints := map[endpoint.Key]endpoint.Candidates{}
	localPaths := heldPaths(s, local)
	for _, p := range localPaths {
		endpoints[endpoint.Key{Peer: p.peer.Name, Slot: p.slot}] = endpointCandidates(p)
	}
	a.chooser.Exclude(s.InternalCIDRs())
	a.chooser.Set(endpoints)
	for i, p := range localPaths { // before buildTopology, so that no session is reset for an endpoint that the engine lacks
		localPaths[i].selected = a.chooser.Current(endpoint.Key{Peer: p.peer.Name, Slot: p.slot})
	}
	a.prober.Set(probeTargets(s, local, a.maxMTU))
	a.prober.Answer(probeSources(s))
	a.podProber.Set(samplePods(s, local, func(k probe.Key) bool {
		state, _ := a.prober.State(k)
		return state.Up
	}))
	a.engine.Set(buildTopology(s, local))
	a.setProblem("tenant DNS", a.dns.sync(s, time.Now()))
	a.setProblem("relay", a.relays.sync(ctx, local.heldSlots()))
	a.localPaths = localPaths
	a.lastFullReconcile = time.Now()
	a.runPeriodicChecks(localPaths)
}

// runPeriodicChecks does the part of a reconcile that depends on time and not only on changes.
func (a *Agent) runPeriodicChecks(localPaths []path) {
	a.syncSessions(localPaths)
	a.lostPeers.update(a.snapshot, time.Now())
	a.publisher.wake()
}

// currentSnapshot returns the view's snapshot or, until the view has synced, the one from the state file.
func (a *Agent) currentSnapshot() (view.Snapshot, bool) {
	if !a.stale.Swap(false) && a.saved.Nodes != nil {
		return a.saved, true
	}

	s, ok := a.view.Snapshot()
	if ok {
		s = withPreviousKeys(s, a.previousSnapshot(), a.cfg.Node)
		if !reflect.DeepEqual(s, a.saved) {
			a.setProblem("state file", saveState(a.cfg.StateFile, s))
			a.saved = s
		}
		a.setOffline(false)
		return s, true
	}

	a.stale.Store(true) // not synced yet, so the next reconcile must try again
	if a.saved.Nodes == nil {
		s, ok, err := loadState(a.cfg.StateFile)
		a.setProblem("state file", err)
		if !ok {
			return s, false
		}
		a.cfg.Log.Info("using the state file until the API server responds")
		a.saved = s
		a.setOffline(true)
	}

	return a.saved, true
}

// previousSnapshot returns the last snapshot of this process or, if it has had none, the one from the state file.
func (a *Agent) previousSnapshot() view.Snapshot {
	if a.saved.Nodes != nil {
		return a.saved
	}
	s, _, err := loadState(a.cfg.StateFile)
	a.setProblem("state file", err)
	return s
}

func (a *Agent) setOffline(offline bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.offline = offline
}

// localState collects the inputs of the topology that are not in the Snapshot.
func (a *Agent) localState(s view.Snapshot) localState {
	local := localState{
		self: a.cfg.Node, port: a.cfg.Port, holders: make([]string, s.Slots),
		endpoint: func(peer string, slot int) netip.AddrPort {
			return a.chooser.Current(endpoint.Key{Peer: peer, Slot: slot}).Addr
		},
		mtu: a.peerMTU, dnsAddrs: a.cfg.dnsListenAddrs(s),
	}

	if a.pool != nil {
		for k, h := range a.pool.Holders() {
			if k < len(local.holders) {
				local.holders[k] = h.Node
			}
		}
	}
	return local
}

// peerMTU returns the smallest MTU of the paths to a peer, because routes are per peer and flows use all paths. A node
// that holds no slot uses the value that the gateways have published.
func (a *Agent) peerMTU(peer view.Peer) int {
	smallest := peer.MTU
	for key, s := range a.prober.States() {
		if key.Peer == peer.Name && key.Slot >= 0 && s.MTU > 0 && (smallest == 0 || s.MTU < smallest) {
			smallest = s.MTU
		}
	}
	return smallest
}

// maxMTU returns the largest packet that fits both the device and, without fragmentation, the underlay path.
func (a *Agent) maxMTU(key probe.Key) int {
	cached := a.pathMTUs[key]
	if time.Since(cached.readAt) > pathMTUTTL {
		cached = pathMTU{a.engine.PathMTU(key.Peer, key.Slot), time.Now()}
		a.pathMTUs[key] = cached
	}
	if deviceMTU := a.engine.MTU(); cached.mtu == 0 || cached.mtu > deviceMTU {
		return deviceMTU
	}
	return cached.mtu
}

// pathMTU is a cached path MTU from the kernel.
type pathMTU struct {
	mtu    int
	readAt time.Time
}

// pathMTUTTL is how long a path MTU is cached.
const pathMTUTTL = 3 * time.Second

func (f localState) heldSlots() []int {
	var out []int
	for k, holder := range f.holders {
		if holder == f.self {
			out = append(out, k)
		}
	}
	return out
}

// setProblem records a component's error for the report, or clears it if err is nil. It logs each new error once.
func (a *Agent) setProblem(component string, err error) {
	a.mu.Lock()
	before := a.problems[component]
	if err == nil {
		delete(a.problems, component)
	} else {
		a.problems[component] = err
	}
	a.mu.Unlock()
	if err != nil && (before == nil || before.Error() != err.Error()) {
		a.cfg.Log.Warn("agent component failed", zap.String("part", component), zap.Error(err))
	}
}

// nodeAddrs returns the addresses of all nodes' agents in the IP family of family.
func nodeAddrs(s view.Snapshot, family netip.Addr) []gateway.NodeAddr {
	var out []gateway.NodeAddr
	for _, n := range s.Nodes {
		i := slices.IndexFunc(n.Addrs, func(b netip.Addr) bool { return b.Is4() == family.Is4() })
		if i >= 0 {
			out = append(out, gateway.NodeAddr{Name: n.Name, Addr: n.Addrs[i]})
		}
	}
	return out
}
