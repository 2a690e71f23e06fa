//go:build linux

package gateway

import (
	"bytes"
	"context"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

const (
	tickEvery   = 200 * time.Millisecond
	quietAfter  = 30 * time.Second // without news, longer than anything that the table waits for; then
	quietEvery  = time.Second      // is often enough
	joinEvery   = time.Second      // a new agent that finds nobody takes slots after startGrace
	joinAtOnce  = 4                // nodes
	othersEvery = 30 * time.Second
	fenceTime   = 500 * time.Millisecond
	handTime    = 120 * time.Millisecond // for others to take the slots of one that leaves
	leaveTime   = 80 * time.Millisecond
	publishTime = 100 * time.Millisecond
)

// run is a running Pool.
type run struct {
	*Pool
	list   *memberlist.Memberlist
	group  sync.WaitGroup
	gossip chan struct{} // as publish, after all have been told
}

// loop does what follows from the table until ctx ends and the slots are given away.
func (r *run) loop(ctx, inner context.Context) {
	tick := time.NewTimer(tickEvery)
	defer tick.Stop()
	done, news := ctx.Done(), time.Now()
	var end <-chan time.Time
	var before picture
	for {
		every := tickEvery
		if done != nil && time.Since(news) > quietAfter {
			every = quietEvery
		}
		tick.Reset(every)
		select {
		case <-done:
			done, end = nil, time.After(handTime)
			r.change(func(t *table, _ time.Time) { t.leaving = true })
			continue
		case <-end:
			return
		case <-r.wake:
			news = time.Now()
		case <-tick.C:
		}
		before = r.step(inner, before)
		if done == nil && r.empty() {
			return
		}
	}
}

// picture is what others are told of.
type picture struct {
	said    announcement
	holders []Holder
	members []string
}

// step takes what is due, and tells of what has changed since before.
func (r *run) step(ctx context.Context, before picture) picture {
	r.mu.Lock()
	now := time.Now()
	for _, slot := range r.table.due(now) {
		r.group.Go(func() { r.take(ctx, slot) })
	}
	after := picture{said: r.table.announce(), holders: r.table.holders(now), members: slices.Sorted(maps.Keys(r.table.members))}
	said := before.said.leaving != after.said.leaving || before.said.gateway != after.said.gateway || !maps.Equal(before.said.claims, after.said.claims)
	if said {
		r.table.version++
	}
	r.mu.Unlock()
	if said {
		signal(r.publish)
	}
	for slot := range before.said.claims {
		if _, still := after.said.claims[slot]; !still && !after.said.leaving && slot < len(after.holders) {
			r.log.Info("gateway slot is another's now", zap.Int("slot", slot), zap.String("holder", after.holders[slot].Node))
		}
	}
	if !slices.Equal(before.holders, after.holders) || !slices.Equal(before.members, after.members) {
		if r.config.Changed != nil {
			r.config.Changed()
		}
	}
	return after
}

// empty reports whether this node has no slot left that somebody else could take.
func (r *run) empty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.table.own) == 0 || len(r.table.candidates(time.Now())) == 0
}

// take asks the fence for a slot.
func (r *run) take(ctx context.Context, slot int) {
	epoch, err := uint64(0), ErrUnreachable
	r.mu.Lock()
	why := r.table.whyFree(slot, time.Now())
	r.mu.Unlock()
	if r.config.Fence != nil {
		ctx, stop := context.WithTimeout(ctx, fenceTime)
		epoch, err = r.config.Fence.Take(ctx, slot, r.config.Node)
		stop()
	}
	r.mu.Lock()
	_, held := r.table.own[slot]
	ok := r.table.taken(slot, epoch, err, time.Now())
	mine := r.table.own[slot]
	r.mu.Unlock()
	signal(r.wake)
	switch {
	case ok && !held:
		r.log.Info("took gateway slot", zap.Int("slot", slot), zap.String("why", why), zap.Uint64("epoch", mine.epoch),
			zap.Bool("fenced", mine.fenced))
	case err != nil && r.config.Fence != nil:
		r.log.Debug("ask fence for gateway slot", zap.Int("slot", slot), zap.Error(err))
	}
}

// tell tells each member what this node says of itself, so that none waits for gossip.
func (r *run) tell(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.publish:
		}
		r.mu.Lock()
		n := note{kind: noteClaims, from: r.config.Node, announcement: r.table.announce().encode()}
		names := slices.Collect(maps.Keys(r.table.members))
		r.mu.Unlock()
		for _, name := range names {
			r.send(name, n)
		}
		signal(r.gossip)
	}
}

// spread gossips what this node says of itself, for those that have missed it and those to come.
func (r *run) spread(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.gossip:
		}
		for !r.update(r.list) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(publishTime / 2):
			}
		}
	}
}

// gossiper is what spread needs of memberlist.
type gossiper interface {
	UpdateNode(timeout time.Duration) error
	LocalNode() *memberlist.Node
}

// update gossips once, and reports whether memberlist has taken it. It forgets an update that comes while it tells others
// that this node is not dead, as it does when one is back at once: then nobody would ever hear of its slots.
func (p *Pool) update(list gossiper) bool {
	if err := list.UpdateNode(publishTime); err != nil {
		p.log.Debug("gossip", zap.Error(err))
	}
	said := list.LocalNode().Meta
	return bytes.Equal(said, delegate{p}.NodeMeta(memberlist.MetaMaxSize))
}

// send sends a note to a member.
func (r *run) send(name string, n note) {
	to, ok := r.node(name)
	if !ok {
		return
	}
	if err := r.list.SendBestEffort(&to, n.encode()); err != nil {
		r.log.Debug("send to gateway pool", zap.String("node", name), zap.Error(err))
	}
}

// node returns a member as memberlist wants it.
func (r *run) node(name string) (memberlist.Node, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m, ok := r.table.members[name]
	if !ok {
		return memberlist.Node{}, false
	}
	return memberlist.Node{Name: name, Addr: m.addr.AsSlice(), Port: m.port}, true
}

// joinOthers joins nodes that are no members, again and again: memberlist itself does not, after a partition.
func (r *run) joinOthers(ctx context.Context) {
	ticker := time.NewTicker(joinEvery)
	defer ticker.Stop()
	var others time.Time // when those were asked that are no gateways
	for {
		missing, gateways := r.missing(time.Since(others) >= othersEvery)
		if len(missing) > gateways {
			others = time.Now()
		}
		if len(missing) > 0 {
			if n, err := r.list.Join(missing); err != nil {
				r.log.Debug("join gateway pool", zap.Strings("addresses", missing), zap.Int("joined", n), zap.Error(err))
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-r.join:
		}
	}
}

// missing returns some addresses of nodes that are no members, gateways first, and how many of these there are. Others come by themselves, and on some
// nodes no agent can run: where all gateways are members, they are named only if also is set.
func (r *run) missing(also bool) (addresses []string, ofGateways int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var gateways, others []netip.Addr
	for _, n := range r.table.nodes {
		if _, ok := r.table.members[n.Name]; ok || n.Name == r.config.Node || !n.Addr.IsValid() {
			continue
		}
		if r.table.isGateway(n.Name) {
			gateways = append(gateways, n.Addr)
		} else {
			others = append(others, n.Addr)
		}
	}
	if len(gateways) == 0 && !also {
		return nil, 0
	}
	for _, some := range [][]netip.Addr{gateways, others} {
		rand.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })
	}
	all := append(gateways, others...)
	for _, addr := range all[:min(len(all), joinAtOnce)] {
		addresses = append(addresses, netip.AddrPortFrom(addr, r.config.Port).String())
	}
	return addresses, min(len(gateways), joinAtOnce)
}

// watch notices the end of holders of slots in half a second, however large the pool is: each says that it lives, and who does not is pinged.
func (r *run) watch(ctx context.Context) {
	next := time.NewTimer(signEvery)
	defer next.Stop()
	pings, knocks := newErrands(), newErrands()
	defer pings.group.Wait()
	defer knocks.group.Wait()
	began := time.Now()
	for last := began; ; {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		r.mu.Lock()
		now := time.Now()
		names, watchers, silent := r.table.quiet(now, now.Sub(last) < freshFor), r.table.watchers(), r.table.silent(now)
		r.mu.Unlock()
		last = now
		if len(names) > 0 {
			next.Reset(pingEvery)
		} else {
			next.Reset(signEvery - time.Since(began)%signEvery) // in step with memberlist, so that an idle agent wakes once for both
		}
		for _, name := range watchers {
			r.send(name, note{kind: noteSign, from: r.config.Node})
		}
		for _, name := range names {
			pings.run(name, func() { r.ping(name) })
		}
		for name, at := range silent {
			knocks.run(name, func() { r.knock(name, at) })
		}
	}
}

// errands are run side by side, one for each name at a time.
type errands struct {
	group sync.WaitGroup
	mu    sync.Mutex
	busy  map[string]bool // guarded by mu
}

func newErrands() *errands { return &errands{busy: map[string]bool{}} }

// run does nothing while the last errand for the name has not ended.
func (e *errands) run(name string, do func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.busy[name] {
		return
	}
	e.busy[name] = true
	e.group.Go(func() {
		do()
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.busy, name)
	})
}

// ping pings a member and draws the conclusions.
func (r *run) ping(name string) {
	answered, counts := r.reach(name)
	if !counts {
		return
	}
	r.mu.Lock()
	ask := r.table.pinged(name, answered, time.Now())
	var others []string
	if ask {
		others = append(r.table.neighbours(name, asked), name) // itself, since a late answer is one too: its node may just be busy
	}
	lost := false
	if m, ok := r.table.members[name]; ok {
		lost = m.lost
	}
	r.mu.Unlock()
	for _, other := range others {
		r.send(other, note{kind: noteAsk, from: r.config.Node, about: name})
	}
	if lost {
		signal(r.wake)
	}
}

// vouch tells those who ask whether this node reaches another, or lives.
func (r *run) vouch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case n := <-r.asks:
			answered := n.about == r.config.Node
			if !answered {
				answered, _ = r.reach(n.about)
			}
			if answered {
				r.send(n.from, note{kind: noteAlive, from: r.config.Node, about: n.about})
			}
		}
	}
}

// reach reports whether a member answers a ping, and whether that counts: not if this process did not run meanwhile.
func (r *run) reach(name string) (answered, counts bool) {
	n, ok := r.node(name)
	if !ok {
		return false, false
	}
	begin := time.Now()
	_, err := r.list.Ping(name, &net.UDPAddr{IP: n.Addr, Port: int(n.Port)})
	return err == nil, err == nil || time.Since(begin) < latePing
}
