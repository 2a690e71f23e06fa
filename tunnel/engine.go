//go:build linux

package tunnel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/tunnel/device"
)

// Options configures an Engine.
type Options struct {
	Log *zap.Logger
	// Userspace uses wireguard-go even where the kernel has WireGuard.
	Userspace bool
	// Sysctls is the directory of the network sysctls. Defaults to the constant Sysctls.
	Sysctls string
	// Interval is the time between resyncs of the kernel state. Defaults to 3 s, and grows with the size of the
	// cluster.
	Interval time.Duration
	// Changed, if set, is called after each reconcile that changed the kernel, applied a Topology for the first time,
	// or ended with a different error than the previous one. It must not block.
	Changed func()
}

// defaultInterval leaves a margin of 2 s on the goal of restoring deleted kernel state within 5 s.
const defaultInterval = 3 * time.Second

// Engine reconciles the kernel state of its network namespace with the latest Topology. Create it with New and call Run
// once. Its other methods are safe for concurrent use.
type Engine struct {
	opts      Options
	wg        *wgctrl.Client
	wake      chan struct{}
	opened    map[string]*device.Device // by link name; owned by Run
	endpoints map[string]map[wgtypes.Key]configuredEndpoint
	nft       tableSyncer
	lastPlan  cachedPlan // owned by Run

	legacyRemoved  bool // owned by Run; removeLegacyLinks has succeeded
	flushPostponed bool // owned by Run; the last reconcile left the conntrack flush to the next

	mu       sync.Mutex
	topo     *Topology                 // guarded by mu; nil before Set
	renewals map[[2]any]time.Time      // guarded by mu; the since argument of pending Renew calls, by {peer, slot}
	planned  Config                    // guarded by mu; from the last reconcile
	status   reconcileStatus           // guarded by mu
	devices  map[string]*device.Device // guarded by mu; copy of opened for reports
	stats    cachedStats               // guarded by mu
}

// reconcileStatus is the result of the last reconcile.
type reconcileStatus struct {
	startTime  time.Time
	duration   time.Duration
	err        error
	mtu        int
	observed   Config
	repairs    uint64
	reconciles uint64
	applied    *Topology // the Topology, if the reconcile succeeded
	changed    bool      // the kernel was changed, or a new Topology was applied
}

// cachedPlan is the last result of Plan, with its inputs.
type cachedPlan struct {
	topo      *Topology
	uplink    string
	uplinkMTU int
	config    Config
}

// New returns an Engine. It does nothing until Run is called.
func New(o Options) (*Engine, error) {
	o.Interval = cmp.Or(o.Interval, defaultInterval)
	o.Sysctls = cmp.Or(o.Sysctls, Sysctls)
	client, err := wgctrl.New()
	if err != nil {
		return nil, fmt.Errorf("create WireGuard client: %w", err)
	}
	return &Engine{
		opts: o, wg: client, wake: make(chan struct{}, 1), opened: map[string]*device.Device{}, renewals: map[[2]any]time.Time{},
		endpoints: map[string]map[wgtypes.Key]configuredEndpoint{},
	}, nil
}

// Set replaces the desired Topology. It does not block, and setting an equal Topology costs only a comparison.
func (e *Engine) Set(t Topology) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.topo != nil && reflect.DeepEqual(*e.topo, t) {
		return
	}
	e.topo = &t
	e.enqueue()
}

// Renew starts a new WireGuard session with a peer whose probes fail, unless a handshake has completed after since. It
// does not block.
func (e *Engine) Renew(peer string, slot int, since time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.renewals[[2]any{peer, slot}] = since
	e.enqueue()
}

// Check requests a reconcile without waiting for the next resync. It does not block.
func (e *Engine) Check() { e.enqueue() }

func (e *Engine) enqueue() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// MTU returns the size in bytes of the largest packet that fits into a tunnel from this node, or 0 before the first
// reconcile.
func (e *Engine) MTU() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.status.mtu
}

// HasDevice reports whether the WireGuard device of a slot was open at the end of the last reconcile.
func (e *Engine) HasDevice(slot int) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.devices[DeviceName(slot)] != nil
}

// Run applies the Topology and repairs drift until ctx is done. It then closes the userspace WireGuard devices and
// leaves all other state in the kernel.
func (e *Engine) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	drift, err := watchDrift(ctx)
	if err != nil {
		return err
	}

	timer := time.NewTimer(e.opts.Interval)
	defer timer.Stop()
	defer e.closeDevices()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-drift:
			// Debounce: events come in bursts, and the Engine causes some of them itself.
			timer.Reset(min(driftDebounce, e.opts.Interval))
			select {
			case <-ctx.Done():
				return nil
			case <-e.wake:
			case <-timer.C:
			}
		case <-e.nextKeyPoll():
			if !e.keySwitchDue() {
				continue
			}
		case <-e.wake:
		case <-timer.C:
		}

		e.reconcile()
		timer.Reset(resyncInterval(e.opts.Interval, len(e.lastPlan.config.Neighbors)))
	}
}

// resyncInterval stretches the base interval in large clusters, because each resync lists every neighbor entry. Deleted
// links, addresses, routes and rules do not wait for it: netlink reports them.
func resyncInterval(base time.Duration, neighbors int) time.Duration {
	const (
		neighborsPerInterval = 100
		maxInterval          = time.Minute
	)
	return max(base, min(base*time.Duration(neighbors)/neighborsPerInterval, maxInterval))
}

func (e *Engine) closeDevices() {
	for _, d := range e.opened {
		if !d.Kernel() {
			_ = d.Close() // the process is exiting
		}
	}
	_ = e.wg.Close()
}

// reconcile applies the desired state to the kernel. A step that fails does not block the others.
func (e *Engine) reconcile() {
	e.mu.Lock()
	topo := e.topo
	alreadyApplied := e.topo == e.status.applied
	renewals := e.renewals
	e.renewals = map[[2]any]time.Time{}
	e.mu.Unlock()

	if topo == nil {
		return
	}

	start := time.Now()
	uplink, uplinkMTU, err := findUplink(*topo)
	if err != nil {
		e.finishReconcile(reconcileStatus{startTime: start, err: err}, Config{}, 0)
		return
	}

	want := e.plan(topo, uplink, uplinkMTU)
	have, repaired, err := e.applyAll(want)
	err = errors.Join(err, e.renewPeers(want, renewals))
	status := reconcileStatus{startTime: start, duration: time.Since(start), err: err, observed: have}
	if err == nil {
		status.applied = topo
	}

	status.mtu = InnerMTU(uplinkMTU, selfAddrs(*topo))
	status.changed = len(repaired) > 0 || (!alreadyApplied && err == nil)
	if !alreadyApplied {
		repaired = nil
	}
	if len(repaired) > 0 {
		e.opts.Log.Warn("repaired kernel state that another program changed", zap.Strings("repaired", repaired))
	}
	e.finishReconcile(status, want, len(repaired))
}

// plan calls Plan, or returns the cached result if the inputs have not changed.
func (e *Engine) plan(topo *Topology, uplink string, uplinkMTU int) Config {
	if p := e.lastPlan; p.topo == topo && p.uplink == uplink && p.uplinkMTU == uplinkMTU {
		return p.config
	}

	want := Plan(*topo, uplinkMTU)
	if len(want.Packets.Peers) > 0 {
		want.Packets.Uplink = uplink
	}
	if len(want.LeftOut) > 0 && !slices.Equal(want.LeftOut, e.lastPlan.config.LeftOut) {
		e.opts.Log.Warn("not routing peer CIDRs that contain an address of this cluster's nodes or API server",
			zap.Any("ranges", want.LeftOut))
	}

	e.lastPlan = cachedPlan{topo: topo, uplink: uplink, uplinkMTU: uplinkMTU, config: want}
	return want
}

func (e *Engine) finishReconcile(s reconcileStatus, want Config, repairs int) {
	if e.recordStatus(s, want, repairs) && e.opts.Changed != nil {
		e.opts.Changed()
	}
}

// recordStatus stores the result of a reconcile for reports, and returns whether Options.Changed should be called.
func (e *Engine) recordStatus(s reconcileStatus, want Config, repairs int) (changed bool) {
	e.mu.Lock()
	defer e.mu.Unlock()

	changed = s.changed || fmt.Sprint(s.err) != fmt.Sprint(e.status.err)
	if s.err != nil && (e.status.err == nil || e.status.err.Error() != s.err.Error()) {
		e.opts.Log.Warn("failed to reconcile kernel state", zap.Error(s.err))
	}

	s.repairs = e.status.repairs + uint64(repairs)
	s.reconciles = e.status.reconciles + 1
	s.mtu = cmp.Or(s.mtu, e.status.mtu)
	e.status = s
	e.planned = want
	e.stats = cachedStats{}

	e.devices = map[string]*device.Device{}
	for name, d := range e.opened {
		e.devices[name] = d
	}
	return changed
}

// applyAll applies want to the kernel. repaired describes each difference that it found, as an ip command where there
// is one.
func (e *Engine) applyAll(want Config) (have Config, repaired []string, err error) {
	if !e.legacyRemoved {
		if err := removeLegacyLinks(want, e.opts.Log); err != nil {
			return have, nil, fmt.Errorf("remove the links of an earlier release: %w", err)
		}
		e.legacyRemoved = true
	}

	var result applyResult
	opened, err := e.ensureDevices(want)
	result.record("wireguard device", opened, err)

	have, err = observe()
	if err != nil {
		result.recordError(err)
		return have, result.repaired, errors.Join(result.errs...)
	}

	// NAT rules go before routes: a connection's first packet determines its NAT.
	changed, err := e.nft.sync(want.Packets)
	result.record("nftables table", changed, err)

	// Diff lists additions first. Deletions wait until WireGuard is configured, so that packets always have a route.
	changes := Diff(have, want)
	for len(changes) > 0 && changes[0].Add {
		result.record(changes[0].String(), true, apply(changes[0]))
		changes = changes[1:]
	}
	result.recordError(applySysctls(e.opts.Sysctls, want))
	e.configureDevices(want.Devices, &result)
	for _, c := range changes {
		result.record(c.String(), true, apply(c))
	}

	// Scanning conntrack takes seconds on a busy gateway. A pending Topology may have the endpoint of a new slot, so it
	// postpones the scan, but never twice in a row.
	e.flushPostponed = !e.flushPostponed && len(e.wake) > 0
	if !e.flushPostponed {
		result.recordError(e.nft.flushConntrack())
	}

	if len(result.repaired) > 0 { // reports must show the state after the changes
		if current, err := observe(); err == nil {
			have = current
		}
	}
	return have, result.repaired, errors.Join(result.errs...)
}

// applyResult collects the outcomes of the steps of applyAll, which continues after a step has failed.
type applyResult struct {
	repaired []string
	errs     []error
}

func (r *applyResult) record(what string, differs bool, err error) {
	if differs {
		r.repaired = append(r.repaired, what)
	}
	r.recordError(err)
}

func (r *applyResult) recordError(err error) {
	if err != nil {
		r.errs = append(r.errs, err)
	}
}

// configureDevices sets the key, port and peers of each WireGuard device, and has it count the packets at its port.
func (e *Engine) configureDevices(devices []Device, result *applyResult) {
	for _, d := range devices {
		if e.endpoints[d.Link] == nil {
			e.endpoints[d.Link] = map[wgtypes.Key]configuredEndpoint{}
		}
		changed, err := syncDevice(e.wg, d, e.endpoints[d.Link])
		result.record("wireguard peers of "+d.Link, changed, err)

		if opened := e.opened[d.Link]; opened != nil {
			result.recordError(opened.CountArrivals(d.Port))
		}
	}
}

// ensureDevices opens the desired WireGuard devices and closes all others.
func (e *Engine) ensureDevices(want Config) (changed bool, err error) {
	wanted := map[string]int{}
	for _, l := range want.Links {
		if !l.VXLAN && !l.Dummy {
			wanted[l.Name] = l.MTU
		}
	}

	var errs []error
	for name, d := range e.opened {
		if _, ok := wanted[name]; ok && !isDeviceDeleted(d, name) {
			continue
		}
		errs = append(errs, d.Close())
		delete(e.opened, name)
		delete(e.endpoints, name)
		changed = true
	}

	for name, mtu := range wanted {
		if e.opened[name] != nil {
			continue
		}

		d, err := device.Open(device.Options{Name: name, MTU: mtu, ForceUserspace: e.opts.Userspace, Log: e.opts.Log})
		changed = true
		if err != nil {
			errs = append(errs, err)
			continue
		}
		e.opened[name] = d
	}

	return changed, errors.Join(errs...)
}

// isDeviceDeleted reports whether the device has stopped or its link no longer exists.
func isDeviceDeleted(d *device.Device, name string) bool {
	select {
	case <-d.Done():
		return true
	default:
	}
	_, err := netlink.LinkByName(name)
	return isNotFound(err)
}

func (e *Engine) renewPeers(want Config, renewals map[[2]any]time.Time) error {
	var errs []error
	for _, d := range want.Devices {
		for _, p := range d.Peers {
			if since, ok := renewals[[2]any{p.Peer, d.Slot}]; ok {
				errs = append(errs, renewSession(e.wg, d, p, since))
			}
		}
	}
	return errors.Join(errs...)
}

func selfAddrs(t Topology) []netip.Addr {
	for _, n := range t.Nodes {
		if n.Name == t.Self {
			return n.Addrs
		}
	}
	return nil
}

// findUplink returns the name and MTU of the link that has this node's address.
func findUplink(t Topology) (name string, mtu int, err error) {
	for _, self := range selfAddrs(t) {
		addrs, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
		if err != nil {
			return "", 0, fmt.Errorf("list addresses: %w", err)
		}

		for _, a := range addrs {
			if p, ok := prefixOf(a.IPNet); ok && p.Addr() == self {
				link, err := netlink.LinkByIndex(a.LinkIndex)
				if err != nil {
					return "", 0, fmt.Errorf("read the link of %s: %w", self, err)
				}
				return link.Attrs().Name, link.Attrs().MTU, nil
			}
		}
	}

	if len(t.Peers) == 0 {
		return "", defaultMTU, nil
	}
	return "", 0, fmt.Errorf("no link has an address of Node %s: check that the agent uses the host network and the correct node name", t.Self)
}

// defaultMTU is the MTU of Ethernet, in bytes.
const defaultMTU = 1500
