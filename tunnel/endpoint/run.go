//go:build linux

package endpoint

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/tunnel/relay"
)

const (
	// relayDrainPeriod is how long a relay keeps running after the switch to UDP. WireGuard is reconfigured slightly
	// later, and packets in flight must still arrive.
	relayDrainPeriod = time.Second
	// relayRetryInterval is the delay before retrying to open a relay's local port.
	relayRetryInterval = time.Second
)

// activeRelay is a running relay client.
type activeRelay struct {
	name         string
	client       *relay.Client
	attemptStart time.Time // of the attempt that the relay serves
	stopAt       time.Time // zero while the relay is in use
}

// runner is the state that Run owns. Its methods are called with Chooser.mu held.
type runner struct {
	chooser *Chooser
	wg      sync.WaitGroup
	relays  map[*entry]*activeRelay
	next    time.Time // when to reconcile again; zero: only when an input changes
}

// requeueAt schedules a reconcile no later than t. It ignores the zero time.
func (r *runner) requeueAt(t time.Time) {
	if !t.IsZero() && (r.next.IsZero() || t.Before(r.next)) {
		r.next = t
	}
}

// Run selects endpoints until ctx is done, and returns when all relays have stopped.
func (c *Chooser) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	r := &runner{chooser: c, relays: map[*entry]*activeRelay{}}
	defer r.wg.Wait()
	defer cancel()

	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		changed := c.reconcile(ctx, r)
		for _, key := range changed {
			if c.opts.Changed != nil {
				c.opts.Changed(key)
			}
		}

		var due <-chan time.Time
		if !r.next.IsZero() {
			timer.Reset(time.Until(r.next))
			due = timer.C
		}

		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-due:
		}
	}
}

// reconcile advances all paths, and returns the keys for which Changed must be called.
func (c *Chooser) reconcile(ctx context.Context, r *runner) []Key {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	var changed []Key
	r.next = time.Time{}
	r.requeueAt(c.resolveLocked(ctx, r, now))

	for key, e := range c.entries {
		probeUDP := e.state.step(now)
		selection := r.syncSelection(ctx, now, e)
		if probeUDP {
			r.startUDPProbe(ctx, e)
		}

		r.requeueAt(e.state.nextDeadline())
		if selection != e.selection {
			c.opts.Log.Info("selected peer endpoint", zap.String("peer", key.Peer), zap.Int("slot", key.Slot),
				zap.String("transport", selection.Transport),
				zap.String("endpoint", selection.Name), zap.Stringer("address", selection.Addr))
			e.selection = selection
			changed = append(changed, key)
		}
	}

	return append(changed, r.stopUnusedRelays(now)...)
}

// syncSelection returns a path's current selection, and starts or renews its relay if needed.
func (r *runner) syncSelection(ctx context.Context, now time.Time, e *entry) Selection {
	state := &e.state
	active := r.relays[e]
	switch {
	case !state.onTLS:
		return state.udpSelection()
	case active != nil && active.name == state.relay:
		if !state.up && active.attemptStart != state.attemptStart {
			active.client.Renew()
		}
		active.attemptStart = state.attemptStart
		active.stopAt = time.Time{}
	default:
		active = r.startRelay(ctx, e)
		if active == nil {
			r.requeueAt(now.Add(relayRetryInterval))
			return Selection{}
		}
	}

	return Selection{Addr: active.client.LocalAddr(), Transport: TLS, Name: active.name}
}

// startRelay starts the relay that a path has selected, replacing the previous one.
func (r *runner) startRelay(ctx context.Context, e *entry) *activeRelay {
	if old := r.relays[e]; old != nil {
		_ = old.client.Close()
		delete(r.relays, e)
	}

	o := relay.Options{
		Server: e.state.relay, Log: r.chooser.opts.Log, Refuse: r.chooser.isForbidden, Proxy: r.chooser.opts.Proxy,
		WireGuard: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), r.chooser.opts.Port+uint16(e.key.Slot)),
	}

	client, err := relay.Dial(o)
	if err != nil {
		r.chooser.opts.Log.Warn("failed to start relay client", zap.String("peer", e.key.Peer), zap.Int("slot", e.key.Slot), zap.Error(err))
		return nil
	}

	active := &activeRelay{name: e.state.relay, client: client, attemptStart: e.state.attemptStart}
	r.relays[e] = active
	r.wg.Go(func() { _ = client.Run(ctx) }) // reconnects until it is closed
	return active
}

// startUDPProbe uses a path's relay to test whether UDP works again.
func (r *runner) startUDPProbe(ctx context.Context, e *entry) {
	active := r.relays[e]
	if active == nil {
		e.state.probeFailed(time.Now())
		return
	}

	targets := e.state.udp
	var addrs []netip.AddrPort
	for _, t := range targets {
		addrs = append(addrs, t.addr)
	}

	r.wg.Go(func() {
		i, err := active.client.Try(ctx, addrs)
		r.chooser.mu.Lock()
		defer r.chooser.mu.Unlock()
		if err == nil {
			e.state.probeSucceeded(time.Now(), targets[i])
		} else {
			e.state.probeFailed(time.Now())
		}
		r.chooser.enqueue()
	})
}

// stopUnusedRelays stops the relays that no path uses. It returns the keys of those paths that still exist, because
// packets in flight may have made WireGuard roam back to the relay.
func (r *runner) stopUnusedRelays(now time.Time) (keys []Key) {
	for e, active := range r.relays {
		removed := r.chooser.entries[e.key] != e
		switch {
		case removed, !active.stopAt.IsZero() && !now.Before(active.stopAt):
			_ = active.client.Close() // stops its Run
			delete(r.relays, e)
			if !removed {
				keys = append(keys, e.key)
			}
			continue
		case active.stopAt.IsZero() && !e.state.onTLS:
			active.stopAt = now.Add(relayDrainPeriod)
		}
		r.requeueAt(active.stopAt)
	}

	return keys
}
