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
	tickInterval           = 200 * time.Millisecond
	idleAfter              = 30 * time.Second // without changes; longer than any timeout of the table
	idleTickInterval       = time.Second      // replaces tickInterval after idleAfter
	joinInterval           = time.Second      // a new agent that finds no members takes slots after startupGracePeriod
	maxJoinBatch           = 4                // nodes per attempt
	nonGatewayJoinInterval = 30 * time.Second
	fenceTimeout           = 300 * time.Millisecond // short, because the slot is down meanwhile
	refenceTimeout         = 5 * time.Second        // replaces fenceTimeout for a slot that this node already holds
	handoverTimeout        = 120 * time.Millisecond // for other gateways to take the slots of a leaving node
	leaveTimeout           = 80 * time.Millisecond
	gossipTimeout          = 100 * time.Millisecond
)

// runner is the state of a running Pool.
type runner struct {
	*Pool
	list   *memberlist.Memberlist
	group  sync.WaitGroup
	gossip chan struct{} // the announcement was sent to all members and should be gossiped
}

// loop reconciles the table until ctx is cancelled and the slots are handed over.
func (r *runner) loop(ctx, workerCtx context.Context) {
	tick := time.NewTimer(tickInterval)
	defer tick.Stop()

	done := ctx.Done()
	lastChange := time.Now()
	var handoverDeadline <-chan time.Time
	var before snapshot
	for {
		interval := tickInterval
		if done != nil && time.Since(lastChange) > idleAfter {
			interval = idleTickInterval
		}

		tick.Reset(interval)
		select {
		case <-done:
			done = nil
			handoverDeadline = time.After(handoverTimeout)
			r.updateTable(func(t *slotTable, _ time.Time) { t.leaving = true })
			continue
		case <-handoverDeadline:
			return
		case <-r.wake:
			lastChange = time.Now()
		case <-tick.C:
		}

		before = r.reconcile(workerCtx, before)
		if done == nil && r.isHandoverDone() {
			return
		}
	}
}

// snapshot is the state whose changes are published to members and to Config.Changed.
type snapshot struct {
	own     announcement
	holders []Holder
	members []string
}

// reconcile starts taking the slots that are due, publishes what changed since before, and returns the new snapshot.
func (r *runner) reconcile(ctx context.Context, before snapshot) snapshot {
	r.mu.Lock()
	now := time.Now()
	for _, slot := range r.table.slotsToTake(now) {
		r.group.Go(func() { r.take(ctx, slot) })
	}

	after := snapshot{own: r.table.announce(), holders: r.table.holders(now), members: slices.Sorted(maps.Keys(r.table.members))}
	changed := before.own.leaving != after.own.leaving || before.own.gateway != after.own.gateway ||
		!maps.Equal(before.own.claims, after.own.claims)
	if changed {
		r.table.version++
	}
	r.mu.Unlock()

	if changed {
		signal(r.publish)
	}

	for slot := range before.own.claims {
		if _, held := after.own.claims[slot]; !held && !after.own.leaving && slot < len(after.holders) {
			r.log.Info("lost gateway slot", zap.Int("slot", slot), zap.String("holder", after.holders[slot].Node))
		}
	}

	if !slices.Equal(before.holders, after.holders) || !slices.Equal(before.members, after.members) {
		if r.config.Changed != nil {
			r.config.Changed()
		}
	}
	return after
}

// isHandoverDone reports whether this node has no slot left that another gateway could take.
func (r *runner) isHandoverDone() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.table.own) == 0 || len(r.table.candidates(time.Now())) == 0
}

// take requests a slot from the fence.
func (r *runner) take(ctx context.Context, slot int) {
	epoch := uint64(0)
	err := ErrUnreachable
	r.mu.Lock()
	reason := r.table.takeoverReason(slot, time.Now())
	timeout := fenceTimeout
	if _, held := r.table.own[slot]; held {
		timeout = refenceTimeout
	}
	r.mu.Unlock()

	if r.config.Fence != nil {
		ctx, stop := context.WithTimeout(ctx, timeout)
		epoch, err = r.config.Fence.Take(ctx, slot, r.config.Node)
		stop()
	}

	r.mu.Lock()
	_, held := r.table.own[slot]
	ok := r.table.finishTake(slot, epoch, err, time.Now())
	claim := r.table.own[slot]
	r.mu.Unlock()

	signal(r.wake)
	switch {
	case ok && !held:
		r.log.Info("took gateway slot", zap.Int("slot", slot), zap.String("why", reason), zap.Uint64("epoch", claim.epoch),
			zap.Bool("fenced", claim.fenced))
	case err != nil && r.config.Fence != nil:
		r.log.Debug("request gateway slot from fence", zap.Int("slot", slot), zap.Error(err))
	}
}

// publishLoop sends this node's announcement directly to each member when it changes, because gossip is slower.
func (r *runner) publishLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.publish:
		}

		r.mu.Lock()
		msg := message{kind: msgAnnouncement, from: r.config.Node, announcement: r.table.announce().encode()}
		names := slices.Collect(maps.Keys(r.table.members))
		r.mu.Unlock()

		for _, name := range names {
			r.send(name, msg)
		}
		signal(r.gossip)
	}
}

// gossipLoop gossips this node's announcement, for members that missed the direct message or join later.
func (r *runner) gossipLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.gossip:
		}

		for !r.tryGossip(r.list) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(gossipTimeout / 2):
			}
		}
	}
}

// gossiper is the part of memberlist that tryGossip uses.
type gossiper interface {
	UpdateNode(timeout time.Duration) error
	LocalNode() *memberlist.Node
}

// tryGossip gossips the announcement once and reports whether memberlist accepted it. Memberlist drops an update while
// it refutes this node's death, as happens after a quick restart. Without a retry, other members would never learn of
// this node's slots.
func (p *Pool) tryGossip(list gossiper) bool {
	if err := list.UpdateNode(gossipTimeout); err != nil {
		p.log.Debug("gossip", zap.Error(err))
	}
	meta := list.LocalNode().Meta
	return bytes.Equal(meta, delegate{p}.NodeMeta(memberlist.MetaMaxSize))
}

// send sends a message to a member, best effort.
func (r *runner) send(name string, msg message) {
	to, ok := r.memberlistNode(name)
	if !ok {
		return
	}
	if err := r.list.SendBestEffort(&to, msg.encode()); err != nil {
		r.log.Debug("send to gateway pool", zap.String("node", name), zap.Error(err))
	}
}

// memberlistNode returns the named member as a memberlist.Node.
func (r *runner) memberlistNode(name string) (memberlist.Node, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m, ok := r.table.members[name]
	if !ok {
		return memberlist.Node{}, false
	}
	return memberlist.Node{Name: name, Addr: m.addr.AsSlice(), Port: m.port}, true
}

// joinLoop periodically joins nodes that are not members, because memberlist does not rejoin after a partition.
func (r *runner) joinLoop(ctx context.Context) {
	ticker := time.NewTicker(joinInterval)
	defer ticker.Stop()

	var lastNonGatewayJoin time.Time
	for {
		missing, gateways := r.joinTargets(time.Since(lastNonGatewayJoin) >= nonGatewayJoinInterval)
		if len(missing) > gateways {
			lastNonGatewayJoin = time.Now()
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

// joinTargets returns the addresses of up to maxJoinBatch nodes that are not members, gateways first, and the number of
// gateways among them. Other nodes join on their own, and some cannot run an agent. So if all gateways are members, it
// returns other nodes only if includeOthers is set.
func (r *runner) joinTargets(includeOthers bool) (addresses []string, gatewayCount int) {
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

	if len(gateways) == 0 && !includeOthers {
		return nil, 0
	}

	for _, addrs := range [][]netip.Addr{gateways, others} {
		rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	}

	all := append(gateways, others...)
	for _, addr := range all[:min(len(all), maxJoinBatch)] {
		addresses = append(addresses, netip.AddrPortFrom(addr, r.config.Port).String())
	}
	return addresses, min(len(gateways), maxJoinBatch)
}

// monitorLoop detects the failure of a slot holder within half a second, regardless of the pool's size. Holders send
// heartbeats, and a holder whose heartbeat is overdue is pinged.
func (r *runner) monitorLoop(ctx context.Context) {
	next := time.NewTimer(heartbeatInterval)
	defer next.Stop()

	pings := newKeyedWorkers()
	tcpProbes := newKeyedWorkers()
	defer pings.group.Wait()
	defer tcpProbes.group.Wait()

	began := time.Now()
	for last := began; ; {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}

		r.mu.Lock()
		now := time.Now()
		pingTargets := r.table.pingTargets(now, now.Sub(last) < heartbeatTimeout)
		heartbeatTargets := r.table.heartbeatTargets()
		tcpProbeTargets := r.table.tcpProbeTargets(now)
		r.mu.Unlock()

		last = now
		if len(pingTargets) > 0 {
			next.Reset(pingInterval)
		} else {
			// Align with memberlist's timers, so that an idle agent wakes once for both.
			next.Reset(heartbeatInterval - time.Since(began)%heartbeatInterval)
		}

		for _, name := range heartbeatTargets {
			r.send(name, message{kind: msgHeartbeat, from: r.config.Node})
		}

		for _, name := range pingTargets {
			pings.run(name, func() { r.checkMember(name) })
		}

		for name, addr := range tcpProbeTargets {
			tcpProbes.run(name, func() { r.tcpProbe(name, addr) })
		}
	}
}

// keyedWorkers runs functions concurrently, at most one per name at a time.
type keyedWorkers struct {
	group sync.WaitGroup
	mu    sync.Mutex
	busy  map[string]bool // guarded by mu
}

func newKeyedWorkers() *keyedWorkers { return &keyedWorkers{busy: map[string]bool{}} }

// run starts f, unless the previous function for name is still running.
func (w *keyedWorkers) run(name string, f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.busy[name] {
		return
	}

	w.busy[name] = true
	w.group.Go(func() {
		f()
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.busy, name)
	})
}

// checkMember pings a member and records the result. After repeated misses it requests indirect pings.
func (r *runner) checkMember(name string) {
	answered, conclusive := r.ping(name)
	if !conclusive {
		return
	}

	r.mu.Lock()
	indirect := r.table.recordPing(name, answered, time.Now())
	var others []string
	if indirect {
		// Include the member itself: if its node is merely busy, a late reply still proves that it is alive.
		others = append(r.table.responsiveMembers(name, indirectPingFanout), name)
	}

	lost := false
	if m, ok := r.table.members[name]; ok {
		lost = m.lost
	}
	r.mu.Unlock()

	for _, other := range others {
		r.send(other, message{kind: msgPingRequest, from: r.config.Node, target: name})
	}

	if lost {
		signal(r.wake)
	}
}

// servePingRequests answers indirect ping requests, including those that target this node.
func (r *runner) servePingRequests(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case req := <-r.pingRequests:
			answered := req.target == r.config.Node
			if !answered {
				answered, _ = r.ping(req.target)
			}
			if answered {
				r.send(req.from, message{kind: msgPingAck, from: r.config.Node, target: req.target})
			}
		}
	}
}

// ping reports whether a member answers a ping. A miss is inconclusive if this process was stalled meanwhile.
func (r *runner) ping(name string) (answered, conclusive bool) {
	n, ok := r.memberlistNode(name)
	if !ok {
		return false, false
	}
	begin := time.Now()
	_, err := r.list.Ping(name, &net.UDPAddr{IP: n.Addr, Port: int(n.Port)})
	return err == nil, err == nil || time.Since(begin) < stalledPingThreshold
}
