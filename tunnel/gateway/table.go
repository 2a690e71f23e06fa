//go:build linux

package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

const (
	startupGracePeriod      = 2 * time.Second        // for other gateways to join before free slots are taken
	unseenHolderGracePeriod = 5 * time.Second        // for a holder that has never been a member to join
	confirmationTimeout     = time.Second            // for a new holder to confirm its claim in its own announcement
	stableAfter             = 5 * time.Second        // before a gateway may take a slot from another
	demotionGracePeriod     = 5 * time.Second        // for others to take the slots of a node that is no longer a gateway
	fenceRetryDelay         = 250 * time.Millisecond // after the fence rejected a request
	refenceInterval         = 5 * time.Second        // between attempts to fence a claim made without the fence
	initialDropBackoff      = 10 * time.Second       // before a dropped slot is taken again; doubles with each drop
	maxDropBackoff          = 10 * time.Minute
)

// Holder identifies the node that holds a slot.
type Holder struct {
	// Node is the node's name, or empty if the slot has no holder.
	Node string
	// Epoch is the epoch of the node's claim. A later holder has a higher epoch.
	Epoch uint64
}

// supersedes reports whether h wins against other. Claims made without the fence can have equal epochs; the lower node
// name then wins.
func (h Holder) supersedes(other Holder) bool {
	if h.Epoch != other.Epoch {
		return h.Epoch > other.Epoch
	}
	return h.Node != "" && (other.Node == "" || h.Node < other.Node)
}

// member is the state of another node in the pool.
type member struct {
	addr            netip.Addr
	port            uint16
	announced       announcement
	joinedAt        time.Time
	misses          int       // consecutive unanswered pings
	silentSince     time.Time // time of the first miss
	lastIndirectAck time.Time // when another member last reached it
	lastHeartbeat   time.Time // zero if none has arrived since it last took a slot
	demotedAt       time.Time // when this node learned that it is not a gateway; zero if it is one
	lost            bool      // unreachable both directly and indirectly
}

// ownClaim is this node's claim to a slot.
type ownClaim struct {
	epoch     uint64
	fenced    bool
	refenceAt time.Time // when to retry the fence, if not fenced
}

// slotTable holds this node's view of the pool and decides which slots to take. It is pure: callers pass the time. It
// is not safe for concurrent use.
type slotTable struct {
	self             string
	initialGateway   bool // whether this node is a gateway, until clusterKnown
	session, version uint32
	start            time.Time
	leaving          bool
	demotedAt        time.Time // when this node stopped being a gateway while it held slots

	clusterKnown bool // gateways, nodes and slots have been set
	gateways     []string
	nodes        []NodeAddr
	slots        int

	members    map[string]*member
	seen       map[string]bool  // nodes that have been members since start
	synced     bool             // a member has sent its full list of holders
	latest     [MaxSlots]Holder // the winning claim to each slot
	observedAt [MaxSlots]time.Time
	own        map[int]ownClaim
	pending    map[int]Holder    // slots with a fence request in flight → latest when the request began
	notBefore  map[int]time.Time // earliest time to take each slot
	drops      map[int]int
	backoff    failoverBackoff
}

func newSlotTable(self string, initialGateway bool, session uint32, start time.Time) *slotTable {
	return &slotTable{
		self: self, initialGateway: initialGateway, session: session, start: start, members: map[string]*member{}, seen: map[string]bool{},
		own: map[int]ownClaim{}, pending: map[int]Holder{}, notBefore: map[int]time.Time{}, drops: map[int]int{},
		backoff: newFailoverBackoff(),
	}
}

// announce returns this node's announcement.
func (t *slotTable) announce() announcement {
	a := announcement{session: t.session, version: t.version, gateway: t.isGateway(t.self), leaving: t.leaving, claims: map[int]uint64{}}
	for slot, c := range t.own {
		a.claims[slot] = c.epoch
	}
	return a
}

func (t *slotTable) isGateway(name string) bool {
	if t.clusterKnown {
		return slices.Contains(t.gateways, name)
	}
	if name == t.self {
		return t.initialGateway
	}
	m, ok := t.members[name]
	return ok && m.announced.gateway
}

func (t *slotTable) join(name string, m member) {
	t.members[name] = &m
	t.seen[name] = true
}

func (t *slotTable) leave(name string, now time.Time) {
	t.backoff.recordDead(name, t.members[name], now)
	delete(t.members, name)
}

// recordAnnouncement records a member's announcement, unless it is older than the stored one.
func (t *slotTable) recordAnnouncement(name string, a announcement, now time.Time) {
	m, ok := t.members[name]
	if !ok || (a.session == m.announced.session && a.version < m.announced.version) {
		return
	}

	m.announced = a
	t.backoff.recordAnnouncement(name, a.session, now)
	if m.misses == 0 { // otherwise the member is still silent and the announcement came by gossip
		delete(t.backoff.slow, name)
	}

	for slot, epoch := range a.claims {
		t.observe(slot, Holder{Node: name, Epoch: epoch}, now)
	}
}

// observe records a claim. If it supersedes this node's claim to the slot, this node releases the slot immediately.
func (t *slotTable) observe(slot int, h Holder, now time.Time) {
	if slot < 0 || slot >= MaxSlots || !h.supersedes(t.latest[slot]) {
		return
	}

	if h.Node != t.latest[slot].Node {
		t.restartMonitoring(h.Node, now)
	}
	t.latest[slot] = h
	t.observedAt[slot] = now

	switch c, held := t.own[slot]; {
	case !held:
	case h.Node == t.self: // the fence granted a request after it had timed out
		c.epoch = h.Epoch
		t.own[slot] = c
	default:
		if len(t.own) == 1 && !t.leaving && t.isGateway(t.self) { // losing one of several slots is rebalancing
			t.backoff.recordFalseAlarm(now)
		}
		delete(t.own, slot)
	}
}

// observeFence records the fence's holder of a slot. Claims made without the fence outrun its epochs, so the fence can
// name a node that has lost against this one. This node then fences its claim again, unless that node announces a higher
// epoch first.
func (t *slotTable) observeFence(slot int, h Holder, now time.Time) {
	t.observe(slot, h, now)
	if c := t.own[slot]; c.fenced && h.Node != t.self {
		t.own[slot] = ownClaim{epoch: c.epoch, refenceAt: now.Add(confirmationTimeout)}
	}
}

// holders returns the last known holder of each slot, even an unresponsive one, until it is replaced. A slot has no
// holder if that node's own announcement does not claim it.
func (t *slotTable) holders(now time.Time) []Holder {
	holders := make([]Holder, t.slots)
	for slot := range holders {
		h := t.latest[slot]
		if !t.stillClaims(h, slot) && (h.Node == t.self || now.Sub(t.observedAt[slot]) >= confirmationTimeout) {
			h.Node = ""
		}
		holders[slot] = h
	}
	return holders
}

// stillClaims reports whether h claims the slot. It assumes so if no announcement of h is known.
func (t *slotTable) stillClaims(h Holder, slot int) bool {
	if h.Node == t.self {
		c, ok := t.own[slot]
		return ok && c.epoch == h.Epoch
	}
	m, ok := t.members[h.Node]
	if !ok || m.announced.session == 0 {
		return h.Node != ""
	}
	return m.announced.claims[slot] == h.Epoch
}

// candidates returns the live gateways that can hold slots.
func (t *slotTable) candidates(now time.Time) []candidate {
	var present []candidate
	if t.isGateway(t.self) && !t.leaving {
		present = append(present, candidate{t.self, now.Sub(t.start) >= stableAfter})
	}

	for name, m := range t.members {
		notReady := m.announced.session != 0 && !m.announced.gateway && len(m.announced.claims) == 0 // for example, it has no keys
		if t.isGateway(name) && !notReady && !m.announced.leaving && !m.lost {
			present = append(present, candidate{name, now.Sub(m.joinedAt) >= stableAfter})
		}
	}
	return present
}

// slotsToTake returns the slots to request from the fence now, and marks them as pending.
func (t *slotTable) slotsToTake(now time.Time) []int {
	t.releaseStale(now)
	for name, m := range t.members {
		if t.isGateway(name) {
			m.demotedAt = time.Time{}
		} else if m.demotedAt.IsZero() {
			m.demotedAt = now
		}
	}

	if t.leaving || !t.isGateway(t.self) {
		return nil
	}

	var slots []int
	for slot, to := range assign(t.assignmentInput(now)) {
		_, busy := t.pending[slot]
		if to == t.self && !busy && !now.Before(t.notBefore[slot]) {
			slots = append(slots, slot)
		}
	}

	for slot, c := range t.own {
		if _, busy := t.pending[slot]; !busy && !c.fenced && !now.Before(c.refenceAt) {
			slots = append(slots, slot)
		}
	}

	slices.Sort(slots)
	for _, slot := range slots {
		t.pending[slot] = t.latest[slot]
	}
	return slots
}

// assignmentInput returns the arguments for assign: the candidates and the holder of each slot. A slot whose holder may
// still join or return is reserved rather than free.
func (t *slotTable) assignmentInput(now time.Time) ([]candidate, []string) {
	present := t.candidates(now)
	names := make([]string, len(present))
	for n, c := range present {
		names[n] = c.name
	}

	waiting := now.Sub(t.start) < startupGracePeriod &&
		slices.ContainsFunc(t.gateways, func(g string) bool { return g != t.self && !(t.seen[g] && t.synced) })
	const reserved = "\x00" // not a valid node name
	holders := make([]string, t.slots)
	for slot, h := range t.holders(now) {
		holders[slot] = h.Node
		switch {
		case slices.Contains(names, h.Node):
		case waiting || t.mayJoin(h, slot, now) || t.mayRelease(h.Node, now) || t.backoff.mayReturn(h.Node, now):
			holders[slot] = reserved
		default:
			holders[slot] = ""
		}
	}

	return present, holders
}

// takeoverReason explains, for the log, why a slot is being taken.
func (t *slotTable) takeoverReason(slot int, now time.Time) string {
	holder := t.latest[slot].Node
	m, isMember := t.members[holder]
	dead, isDead := t.backoff.dead[holder]
	switch {
	case holder == "" || holder == t.self:
		return "slot had no holder"
	case isMember && m.announced.leaving:
		return "gateway " + holder + " is leaving"
	case isMember && m.lost:
		return fmt.Sprintf("gateway %s has not answered for %s", holder, now.Sub(m.silentSince).Round(10*time.Millisecond))
	case isMember && !t.isGateway(holder):
		return "node " + holder + " is no longer a gateway"
	case isMember && t.stillClaims(t.latest[slot], slot):
		return "gateway " + holder + " holds several slots"
	case isMember:
		return "gateway " + holder + " released the slot"
	case isDead:
		return fmt.Sprintf("gateway %s has been unreachable for %s", holder, now.Sub(dead.silentSince).Round(10*time.Millisecond))
	}

	return "gateway " + holder + " is not a member"
}

// mayJoin reports whether to wait for a holder that has never been a member: this node just started and only recently
// learned of the claim.
func (t *slotTable) mayJoin(h Holder, slot int, now time.Time) bool {
	if h.Node == "" || h.Node == t.self || t.seen[h.Node] {
		return false
	}
	return t.isGateway(h.Node) && now.Sub(t.start) < unseenHolderGracePeriod && now.Sub(t.observedAt[slot]) < unseenHolderGracePeriod
}

// mayRelease reports whether to wait for a holder that does not know yet that it is no longer a gateway. Until it does,
// it uses the slot's key and routes its own pods through it, so taking the slot would only start the outage earlier.
func (t *slotTable) mayRelease(holder string, now time.Time) bool {
	m, isMember := t.members[holder]
	isActiveGateway := isMember && m.announced.gateway && !m.announced.leaving && !m.lost
	return isActiveGateway && now.Sub(m.demotedAt) < demotionGracePeriod
}

// releaseStale releases slots that no longer exist, and all slots once this node has not been a gateway for
// demotionGracePeriod.
func (t *slotTable) releaseStale(now time.Time) {
	if t.isGateway(t.self) || len(t.own) == 0 {
		t.demotedAt = time.Time{}
	} else if t.demotedAt.IsZero() {
		t.demotedAt = now
	}
	for slot := range t.own {
		if (t.clusterKnown && slot >= t.slots) || (!t.demotedAt.IsZero() && now.Sub(t.demotedAt) >= demotionGracePeriod) {
			delete(t.own, slot)
		}
	}
}

// finishTake records the fence's response for a slot and reports whether it resulted in a claim.
func (t *slotTable) finishTake(slot int, epoch uint64, err error, now time.Time) bool {
	before := t.pending[slot]
	delete(t.pending, slot)
	current, held := t.own[slot]
	other := t.latest[slot] // differs from before if another node won the race
	raced := !held && other != before
	switch {
	case t.leaving && !held:
		return false
	case err == nil && raced && epoch <= other.Epoch:
		return false
	case err == nil:
		if held {
			epoch = max(epoch, current.epoch)
		} else {
			epoch = max(epoch, other.Epoch+1)
			t.backoff.recordTakeover(other.Node, t.members[other.Node])
		}
		t.claim(slot, ownClaim{epoch: epoch, fenced: true}, now)
		return true
	case !errors.Is(err, ErrUnreachable) && !errors.Is(err, context.DeadlineExceeded):
		t.notBefore[slot] = now.Add(fenceRetryDelay)
	case held:
	case !raced && hasQuorum(len(t.candidates(now)), len(t.gateways)):
		t.backoff.recordTakeover(other.Node, t.members[other.Node])
		t.claim(slot, ownClaim{epoch: other.Epoch + 1, refenceAt: now.Add(refenceInterval)}, now)
		return true
	default:
		t.notBefore[slot] = now.Add(2 * fenceRetryDelay)
	}

	if held {
		current.refenceAt = now.Add(refenceInterval)
		t.own[slot] = current
	}
	return false
}

func (t *slotTable) claim(slot int, c ownClaim, now time.Time) {
	t.own[slot] = c
	t.latest[slot] = Holder{Node: t.self, Epoch: c.epoch}
	t.observedAt[slot] = now
}

// drop releases a slot that the fence gave to another node, and backs off before taking it again.
func (t *slotTable) drop(slot int, now time.Time) {
	if _, ok := t.own[slot]; !ok {
		return
	}
	delete(t.own, slot)
	t.notBefore[slot] = now.Add(min(initialDropBackoff<<min(t.drops[slot], 10), maxDropBackoff))
	t.drops[slot]++
}
