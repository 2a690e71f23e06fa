//go:build linux

package probe

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
	"github.com/spillway-dev/spillway/tunnel"
)

// Options configures a Prober.
type Options struct {
	Log *zap.Logger
	// Changed is called after a target's Up, LargeLost, Undecided or MTU has changed, never concurrently with itself.
	// It may call the Prober. Changes of RTT and loss do not trigger it.
	Changed func(Key)
	// Port is the UDP port on both sides. It defaults to tunnel.ProbePort.
	Port uint16

	remotePort uint16                                  // for tests; defaults to Port
	links      func(deliver func(packet)) []packetLink // for tests; replaces the sockets
}

// stateMachine is an initiator or a responder.
type stateMachine interface {
	setTarget(now time.Duration, t Target)
	next() time.Duration
	tick(now time.Duration, out []message) []message
	receive(now time.Duration, m message, out []message) []message
	handleTooBig(now time.Duration, m message)
	handleStall()
	state() State
}

// Prober probes a set of targets. It is safe for concurrent use.
type Prober struct {
	log     *zap.Logger
	options Options
	wake    chan struct{} // the queue has a new head
	notify  chan struct{} // changed is not empty

	mu                sync.Mutex // guards the fields below and the state machines
	clock             clock
	entries           map[Key]*entry
	pairs             map[addrPair]*entry
	queue             queue
	sources           []netip.Prefix // allowed sources of requests that match no target
	untargetedLimiter tokenBucket
	changed           []Key
	links             [2]packetLink // IPv4, IPv6
	scratch           []message
}

type addrPair struct{ local, remote netip.Addr }

// New returns a Prober without targets.
func New(o Options) *Prober {
	if o.Log == nil {
		o.Log = zap.NewNop()
	}
	o.Port = cmp.Or(o.Port, tunnel.ProbePort)
	o.remotePort = cmp.Or(o.remotePort, o.Port)
	return &Prober{
		log: o.Log, options: o, wake: make(chan struct{}, 1), notify: make(chan struct{}, 1),
		clock: clock{last: time.Now()}, entries: map[Key]*entry{}, pairs: map[addrPair]*entry{},
	}
}

// Set replaces the targets. It is idempotent. A target keeps its state while its addresses and Initiate are unchanged.
// If two targets have the same addresses, the first is used.
func (p *Prober) Set(targets []Target) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := p.advance()
	wanted := map[Key]bool{}
	for _, t := range targets {
		t.Local = t.Local.Unmap()
		t.Remote = t.Remote.Unmap()
		t.MaxMTU = min(t.MaxMTU, maxPacket)
		if t.Local.Is4() != t.Remote.Is4() || !t.Local.IsValid() || !t.Remote.IsValid() || wanted[t.Key] {
			continue
		}

		wanted[t.Key] = true
		e := p.entries[t.Key]
		if e != nil && e.target.Local == t.Local && e.target.Remote == t.Remote && e.target.Initiate == t.Initiate {
			if e.target != t {
				e.target = t
				e.machine.setTarget(now, t)
				p.syncEntry(e)
			}
			continue
		}

		p.remove(e)
		p.add(now, t)
	}

	for key, e := range p.entries {
		if !wanted[key] {
			p.remove(e)
		}
	}
	p.wakeIfEarlier()
}

// Answer sets the CIDRs whose requests are answered even if they match no target, such as those from a peer's nodes.
// Other such requests are dropped.
func (p *Prober) Answer(sources []netip.Prefix) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sources = slices.Clone(sources)
}

// State returns the state of a target, or false if there is no target with that key.
func (p *Prober) State(k Key) (State, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e, ok := p.entries[k]
	if !ok {
		return State{}, false
	}
	return e.state(), true
}

// States returns the states of all targets.
func (p *Prober) States() map[Key]State {
	p.mu.Lock()
	defer p.mu.Unlock()
	states := make(map[Key]State, len(p.entries))
	for key, e := range p.entries {
		states[key] = e.state()
	}
	return states
}

// Run probes until ctx is cancelled. It returns an error if no socket can be opened.
func (p *Prober) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()

	if err := p.open(ctx, &group); err != nil {
		return err
	}
	defer p.close()

	group.Go(func() { p.notifyLoop(ctx) })
	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-p.wake:
		}
		timer.Reset(p.tickDue())
	}
}

// open opens the sockets and starts reading them.
func (p *Prober) open(ctx context.Context, group *sync.WaitGroup) error {
	var opened []packetLink
	if p.options.links != nil {
		opened = p.options.links(p.handlePacket)
	} else {
		socket4, err4 := openSocket(false, p.options.Port)
		socket6, err6 := openSocket(true, p.options.Port)
		if err4 != nil && err6 != nil {
			return fmt.Errorf("open probe sockets: %w", errors.Join(err4, err6))
		}

		for _, err := range []error{err4, err6} {
			if err != nil {
				p.log.Warn("cannot probe over one of the IP families", zap.Error(err))
			}
		}

		for _, s := range []*udpSocket{socket4, socket6} {
			if s == nil {
				opened = append(opened, nil)
				continue
			}
			opened = append(opened, s)
			group.Go(func() { s.read(ctx, recovery.New(p.log, "probe"), p.handlePackets) })
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	copy(p.links[:], opened)
	p.clock = clock{elapsed: p.clock.elapsed, last: time.Now(), due: p.clock.due}
	return nil
}

func (p *Prober) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n, l := range p.links {
		if l != nil {
			l.close()
		}
		p.links[n] = nil
	}
}

// tickDue ticks every state machine that is due, and returns the time until the next is due.
func (p *Prober) tickDue() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := p.advance()
	var out [2][]packet
	for len(p.queue) > 0 && p.queue[0].nextTick <= now {
		e := p.queue[0]
		p.scratch = e.machine.tick(now, p.scratch[:0])
		out[e.family()] = e.appendPackets(p.scratch, out[e.family()])
		p.syncEntry(e)
		if e.nextTick <= now { // a state machine that is always due must not starve the others
			e.nextTick = now + time.Millisecond
			heap.Fix(&p.queue, e.index)
		}
	}

	p.send(now, out)
	p.clock.due = now + time.Hour
	if len(p.queue) > 0 {
		p.clock.due = p.queue[0].nextTick
	}
	return max(p.clock.due-now, 0)
}

func (p *Prober) handlePacket(received packet) { p.handlePackets([]packet{received}) }

// handlePackets dispatches received packets to their state machines and sends the replies.
func (p *Prober) handlePackets(received []packet) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := p.advance()
	var out [2][]packet
	for _, r := range received {
		e, ok := p.pairs[addrPair{r.local, r.remote.Addr()}]
		if !ok {
			if reply, ok := p.replyUntargeted(now, r); ok {
				out[family(r.local)] = append(out[family(r.local)], reply)
			}
			continue
		}

		p.scratch = e.machine.receive(now, r.message, p.scratch[:0])
		for _, m := range p.scratch { // reply to the request's source port
			out[e.family()] = append(out[e.family()], packet{local: r.local, remote: r.remote, message: m})
		}

		p.scratch = p.scratch[:0]
		if e.machine.next() <= now {
			p.scratch = e.machine.tick(now, p.scratch)
		}

		out[e.family()] = e.appendPackets(p.scratch, out[e.family()])
		p.syncEntry(e)
	}

	p.send(now, out)
	p.wakeIfEarlier()
}

// replyUntargeted returns the reply to a request that matches no target, if its source is allowed.
func (p *Prober) replyUntargeted(now time.Duration, r packet) (packet, bool) {
	if r.message.kind != kindRequest || !slices.ContainsFunc(p.sources, func(s netip.Prefix) bool { return s.Contains(r.remote.Addr()) }) ||
		!p.untargetedLimiter.allow(now, maxUntargetedReplies) {
		return packet{}, false
	}
	return packet{local: r.local, remote: r.remote, message: newReply(r.message)}, true
}

// send sends packets, and reports requests that exceed the device's MTU to their state machines.
func (p *Prober) send(now time.Duration, out [2][]packet) {
	for n, packets := range out {
		if len(packets) == 0 || p.links[n] == nil {
			continue
		}
		for _, refused := range p.links[n].write(packets) {
			if e, ok := p.pairs[addrPair{refused.local, refused.remote.Addr()}]; ok && refused.message.kind == kindRequest {
				e.machine.handleTooBig(now, refused.message)
				p.syncEntry(e)
			}
		}
	}
}

// advance advances the clock and returns its time. It reports a stall to the state machines.
func (p *Prober) advance() time.Duration {
	now, stalled := p.clock.advance(time.Now())
	if stalled {
		for _, e := range p.entries {
			e.machine.handleStall()
		}
	}
	return now
}

// wakeIfEarlier wakes Run if the head of the queue is due before Run's timer.
func (p *Prober) wakeIfEarlier() {
	if len(p.queue) > 0 && p.queue[0].nextTick < p.clock.due {
		signal(p.wake)
	}
}

func (p *Prober) add(now time.Duration, t Target) {
	if p.pairs[addrPair{t.Local, t.Remote}] != nil {
		p.log.Warn("ignoring probe target with the same addresses as another", zap.String("peer", t.Peer),
			zap.Int("slot", t.Slot), zap.Stringer("remote", t.Remote))
		return
	}

	e := &entry{target: t, to: netip.AddrPortFrom(t.Remote, p.options.remotePort), since: time.Now()}
	nonce := rand.Uint64() | 1 // ChaCha8, seeded by the system; never 0
	if t.Initiate {
		e.machine = newInitiator(t, nonce, now)
	} else {
		e.machine = newResponder(t, nonce, now)
	}

	e.last = e.machine.state()
	e.nextTick = e.machine.next()
	p.entries[t.Key] = e
	p.pairs[addrPair{t.Local, t.Remote}] = e
	heap.Push(&p.queue, e)
}

func (p *Prober) remove(e *entry) {
	if e == nil {
		return
	}
	delete(p.entries, e.target.Key)
	delete(p.pairs, addrPair{e.target.Local, e.target.Remote})
	heap.Remove(&p.queue, e.index)
}

// syncEntry moves e to its new position in the queue, and schedules a notification if its state has changed.
func (p *Prober) syncEntry(e *entry) {
	if at := e.machine.next(); at != e.nextTick {
		e.nextTick = at
		heap.Fix(&p.queue, e.index)
	}

	s := e.machine.state()
	if s.Up != e.last.Up {
		e.since = time.Now()
	}
	if s.Up != e.last.Up || s.LargeLost != e.last.LargeLost || s.Undecided != e.last.Undecided || s.MTU != e.last.MTU {
		p.changed = append(p.changed, e.target.Key)
		signal(p.notify)
	}
	e.last = s
}

// notifyLoop calls Options.Changed outside the lock.
func (p *Prober) notifyLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.notify:
		}

		p.mu.Lock()
		changed := p.changed
		p.changed = nil
		p.mu.Unlock()

		for n, key := range changed {
			if p.options.Changed != nil && !slices.Contains(changed[:n], key) {
				p.options.Changed(key)
			}
		}
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
