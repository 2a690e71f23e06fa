//go:build linux

package endpoint

import (
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Key identifies a path: a peer and a gateway slot.
type Key struct {
	Peer string
	Slot int
}

// Candidates are the endpoints that a peer announces for a slot, as HOST:PORT in order of preference. If there are
// none, the peer initiates the connection.
type Candidates struct{ UDP, TLS []string }

// The transports of a Selection.
const (
	UDP = "UDP"
	TLS = "TLS"
)

// Selection is the endpoint that a path uses.
type Selection struct {
	// Addr is the WireGuard endpoint: the peer's address for UDP, or a loopback port of this process for TLS. It is
	// invalid if no endpoint is known.
	Addr netip.AddrPort
	// Transport is UDP, TLS, or empty.
	Transport string
	// Name is the candidate in use, HOST:PORT as announced.
	Name string
}

// Options configures a Chooser.
type Options struct {
	Log *zap.Logger
	// Port is WireGuard's UDP port for slot 0 on this node; slot k uses Port+k. A relay accepts packets only from that
	// port.
	Port uint16
	// Near allows loopback, link-local, multicast and unspecified addresses as peer endpoints. It is for tests.
	Near bool
	// Proxy, if set, returns the proxy for a TLS endpoint, or nil.
	Proxy func(endpoint *url.URL) (*url.URL, error)
	// Changed is called when the result of Current changes for a key, and again when the key's previous relay has
	// stopped. In both cases the caller must configure WireGuard's endpoint. Calls are not concurrent, and may use the
	// Chooser.
	Changed func(Key)
}

// Chooser selects an endpoint for each path. It is safe for concurrent use, and only Run blocks.
type Chooser struct {
	opts     Options
	wake     chan struct{}
	excluded atomic.Pointer[[]netip.Prefix] // relays read it without mu

	mu      sync.Mutex
	entries map[Key]*entry        // guarded by mu, including the entries
	hosts   map[string]*hostEntry // guarded by mu; by HOST
}

// entry is one path.
type entry struct {
	key        Key
	candidates Candidates
	state      pathState
	selection  Selection
}

// New returns a Chooser without paths.
func New(o Options) *Chooser {
	if o.Log == nil {
		o.Log = zap.NewNop()
	}
	c := &Chooser{opts: o, wake: make(chan struct{}, 1), entries: map[Key]*entry{}, hosts: map[string]*hostEntry{}}
	c.excluded.Store(&[]netip.Prefix{})
	return c
}

// Exclude sets the CIDRs in which no peer can be, such as those of this cluster's pods and Services. No candidate with
// an address in them is tried, over UDP or TLS, even if a name resolves to it.
func (c *Chooser) Exclude(cidrs []netip.Prefix) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if slices.Equal(*c.excluded.Load(), cidrs) {
		return
	}

	cidrs = slices.Clone(cidrs)
	c.excluded.Store(&cidrs)
	for _, e := range c.entries {
		c.updateCandidatesLocked(time.Now(), e)
	}
	c.enqueue()
}

// isForbidden reports whether an address cannot be a peer's: it is excluded, or local to this node or its links.
func (c *Chooser) isForbidden(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	isLocal := a.IsUnspecified() || a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsMulticast()
	if isLocal && !c.opts.Near {
		return true
	}
	return slices.ContainsFunc(*c.excluded.Load(), func(cidr netip.Prefix) bool { return cidr.Contains(a) })
}

// Set replaces the set of paths, and may be called repeatedly. An existing path keeps its state, and keeps its endpoint
// while it is up. Candidates that are not HOST:PORT are ignored.
func (c *Chooser) Set(paths map[Key]Candidates) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	changed := false
	for key, candidates := range paths {
		e := c.entries[key]
		if e != nil && slices.Equal(e.candidates.UDP, candidates.UDP) && slices.Equal(e.candidates.TLS, candidates.TLS) {
			continue
		}
		if e == nil {
			e = &entry{key: key}
			c.entries[key] = e
		}

		e.candidates = Candidates{UDP: slices.Clone(candidates.UDP), TLS: slices.Clone(candidates.TLS)}
		c.updateCandidatesLocked(now, e)
		changed = true
	}

	for key := range c.entries {
		if _, ok := paths[key]; !ok {
			delete(c.entries, key)
			changed = true
		}
	}

	if changed {
		c.enqueue()
	}
}

// updateCandidatesLocked passes an entry's valid, resolved candidates to its state machine.
func (c *Chooser) updateCandidatesLocked(now time.Time, e *entry) {
	udp, hasUDP := c.targetsLocked(e.candidates.UDP)
	var tls []string
	for _, name := range e.candidates.TLS {
		if _, _, ok := splitHostPort(name); ok && !slices.Contains(tls, name) {
			tls = append(tls, name)
		}
	}
	e.state.setCandidates(now, udp, tls, hasUDP)
}

// Report records whether a path carries traffic. Repeating the same state is cheap. Unknown keys are ignored.
func (c *Chooser) Report(key Key, up bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil && e.state.up != up {
		e.state.setUp(time.Now(), up)
		c.enqueue()
	}
}

// Postpone restarts the timeouts of a path that cannot send yet, so that its first candidate is not given up untried.
func (c *Chooser) Postpone(key Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		e.state.restartAttempt(time.Now())
	}
}

// Current returns the endpoint that a path should use. The zero value means that none is known, and the peer must
// initiate.
func (c *Chooser) Current(key Key) Selection {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	switch {
	case e == nil:
		return Selection{}
	case e.selection == Selection{}:
		return e.state.udpSelection() // a new path need not wait for Run
	}
	return e.selection
}

// InUse returns the endpoint that a path really uses, given the one that its WireGuard device has. The two differ after
// the device has roamed to the source of the peer's packets, as when another gateway of the peer has taken over. Name is
// the address itself if no candidate has it, and empty if the peer has connected to this node's relay server.
func (c *Chooser) InUse(key Key, device netip.AddrPort) Selection {
	c.mu.Lock()
	defer c.mu.Unlock()

	e := c.entries[key]
	if e == nil {
		return Selection{}
	}

	device = netip.AddrPortFrom(device.Addr().Unmap(), device.Port())
	i := slices.IndexFunc(e.state.udp, func(t target) bool { return t.addr == device })
	switch {
	case !device.IsValid() || device == e.selection.Addr:
		return e.selection
	case i >= 0:
		return Selection{Addr: device, Transport: UDP, Name: e.state.udp[i].name}
	case !e.state.up:
		return e.selection // the port of a NAT would be misleading in advice about firewalls
	case device.Addr().IsLoopback():
		return Selection{Addr: device, Transport: TLS}
	default:
		return Selection{Addr: device, Transport: UDP, Name: device.String()}
	}
}

// enqueue makes Run reconcile all paths.
func (c *Chooser) enqueue() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}
