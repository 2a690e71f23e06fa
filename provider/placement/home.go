package placement

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// comeHome decides which pods leave their peers.
func (p *pass) comeHome() {
	observed := p.capacity.clone() // p.capacity will also exclude what moves in progress need
	policies := slices.SortedFunc(slices.Values(p.policies), func(a, b *policyState) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	})
	inProgress := make([]*returnsInProgress, 0, len(policies))
	for _, r := range policies {
		inProgress = append(inProgress, p.reserveForReturns(r))
	}

	p.out.History = History{Room: map[string][]Sample{}, Returned: map[string]Return{}}
	for i, r := range policies {
		p.bringHome(r, inProgress[i], observed)
	}
}

// returnsInProgress summarizes the pods of a policy that are leaving a peer, and their replacements.
type returnsInProgress struct {
	leaving         int
	inFlight        int
	until           time.Time // when the first unready pod at home stops counting as in flight, or zero
	pendingRequests vector    // requests of the replacements that do not exist yet
}

// ownerMoves counts the moves in progress of one controller.
type ownerMoves struct {
	leaving, arriving, replaced int
	gone                        []*candidatePod
	since, until                time.Time
}

// reserveForReturns counts the moves in progress, and reserves capacity at home for replacements that do not exist yet.
func (p *pass) reserveForReturns(r *policyState) *returnsInProgress {
	out := &returnsInProgress{pendingRequests: p.snapshot.resources.toVector(nil)}
	owners := p.movesByOwner(r)
	for _, uid := range slices.Sorted(maps.Keys(owners)) {
		t := owners[uid]
		out.leaving += t.leaving
		out.inFlight += max(t.leaving, t.arriving)
		if out.until.IsZero() || (!t.until.IsZero() && t.until.Before(out.until)) {
			out.until = t.until
		}

		for _, c := range t.gone[:max(0, len(t.gone)-t.replaced)] {
			s := p.replacementShape(c)
			if i := p.capacity.fitAtHome(s); i >= 0 {
				p.capacity.reserve(i, s.requests)
			}
			out.pendingRequests.add(s.requests, 1)
		}
	}

	return out
}

// arrivalTimeout is how long a new pod at home that is not Ready counts as a move in progress. Without it, a pod that
// never becomes Ready would block all others.
const arrivalTimeout = 5 * time.Minute

// movesByOwner counts moves by controller. A leaving pod and its replacement are one move.
func (p *pass) movesByOwner(r *policyState) map[types.UID]*ownerMoves {
	owners := map[types.UID]*ownerMoves{}
	movesOf := func(c *candidatePod) *ownerMoves {
		if owners[c.owner()] == nil {
			owners[c.owner()] = &ownerMoves{}
		}
		return owners[c.owner()]
	}

	for _, c := range r.pods {
		if c.location == atPeer && (c.isTerminating() || c.isReleased()) {
			movesOf(c).addLeaving(c)
		}
	}

	for _, c := range r.pods {
		if c.isTerminating() || c.isReleased() || c.location == onUnknownNode {
			continue
		}

		t := owners[c.owner()]
		if t != nil && !c.CreationTimestamp.Time.Before(t.since.Truncate(time.Second)) {
			t.replaced++
		}

		until := c.CreationTimestamp.Add(arrivalTimeout)
		if (c.location == atHome || c.location == unscheduled) && !Ready(c.Pod.Pod) && p.in.Now.Before(until) {
			movesOf(c).addArriving(until)
		}
	}

	return owners
}

func (t *ownerMoves) addLeaving(c *candidatePod) {
	t.leaving++
	if c.isTerminating() && c.isReleased() {
		return // its replacement is Ready
	}

	t.gone = append(t.gone, c)
	if left := c.leftAt(); t.since.IsZero() || left.Before(t.since) {
		t.since = left
	}
}

func (t *ownerMoves) addArriving(until time.Time) {
	t.arriving++
	if t.until.IsZero() || until.Before(t.until) {
		t.until = until
	}
}

// leftAt returns when a pod was released or deleted.
func (c *candidatePod) leftAt() time.Time {
	var moving Moving
	if c.isReleased() && json.Unmarshal([]byte(c.Annotations[v1alpha1.AnnotationMoving]), &moving) == nil {
		return moving.At
	}
	if c.DeletionTimestamp == nil {
		return c.CreationTimestamp.Time
	}

	var grace time.Duration
	if c.DeletionGracePeriodSeconds != nil {
		grace = time.Duration(*c.DeletionGracePeriodSeconds) * time.Second
	}
	return c.DeletionTimestamp.Add(-grace)
}

// replacementShape returns the shape of the pod that would replace c. Its peer selector is Spillway's only if it was
// gated; otherwise it comes from the template, which Movable rules out.
func (p *pass) replacementShape(c *candidatePod) *podShape {
	restricted := len(c.attempts) > 0 && c.policy != nil && (c.Movable || c.Group != "" || c.policy.threshold != nil)
	return p.snapshot.shape(c.Pod.Pod, c.shape.requests, restricted)
}

// bringHome decides which pods of one policy come home.
func (p *pass) bringHome(r *policyState, inProgress *returnsInProgress, observed *freeCapacity) {
	r.state.Returning = inProgress.leaving
	candidates := r.returnCandidates()
	rejected, until := p.recentlyUnschedulable(r)
	p.updateReturnBackoff(r, rejected)
	if len(candidates) == 0 {
		return
	}

	p.requeueAt(until)
	fitting, why := p.countReturnable(r, candidates, rejected, observed)
	h := &returnPlanner{
		pass: p, policy: r, slots: r.maxConcurrent - inProgress.inFlight, stable: r.state.Returnable, used: slices.Clone(r.homeUsage),
	}
	if h.slots <= 0 {
		p.requeueAt(inProgress.until)
	}

	h.used.add(inProgress.pendingRequests, 1)
	for _, c := range candidates {
		if h.slots <= 0 {
			break
		}
		h.consider(c)
	}

	if h.started > 0 {
		last := p.out.History.Returned[r.key()]
		last.Last = p.in.Now
		p.out.History.Returned[r.key()] = last
	}

	r.state.Returning += h.started
	if r.state.Returning == 0 {
		r.state.Held = p.heldReason(r, h, fitting, why)
	}
}

// countReturnable sets how many pods of a policy may come home now. It returns how many fit, and why the first that does
// not fit fails. rejected is a pod that was recently unschedulable, or nil.
func (p *pass) countReturnable(r *policyState, candidates []*candidatePod, rejected *candidatePod, observed *freeCapacity) (fitting int, why string) {
	if rejected != nil {
		why = rejected.Name + " was recently unschedulable at home"
	} else {
		fitting, why = p.countFitting(r, candidates, observed, r.headroom)
	}

	stable, next := p.recordFitting(r.key(), r.stabilization, fitting)
	r.state.Returnable = min(fitting, stable)
	p.requeueAt(next)
	if r.Burst.ComeHome.HeadroomPercent != nil {
		return fitting, why
	}

	// The default headroom only delays a return. Otherwise one pod could keep a node in the peer for ever.
	tight := fitting
	window := headroomWindows * r.stabilization
	if rejected == nil && fitting < len(candidates) {
		tight, _ = p.countFitting(r, candidates, observed, 0)
	}

	stable, next = p.recordFitting(r.key()+" without headroom", window, tight)
	stable = min(tight, stable)
	if stable > r.state.Returnable {
		r.state.Returnable = stable
		r.headroom = 0
		return tight, why
	}
	if tight > fitting {
		p.requeueAt(next)
		why += fmt.Sprintf(" until pods have fit for %s", window)
	}

	return fitting, why
}

// returnPlanner chooses the pods of one policy that come home in one pass.
type returnPlanner struct {
	*pass
	policy    *policyState
	slots     int // how many more moves may start
	stable    int // how many more pods have fit at home for the whole stabilization window
	started   int
	used      vector        // requests of the policy's pods at home, including moves in progress
	unsettled *candidatePod // a pod that waits only for its controller's other replicas
	unready   int
	blocked   *candidatePod // a pod that cannot be moved
}

// consider brings a pod home if it is eligible and fits.
func (h *returnPlanner) consider(c *candidatePod) {
	if c.leaving && c.Replacement != nil {
		return // relocate has decided
	}
	if c.Stays != "" {
		h.blocked = c
		return
	}

	repatriated := h.policy.isRepatriated(c)
	if !repatriated && h.policy.returnsOnRequest() {
		return
	}

	if !Ready(c.Pod.Pod) && !podstatus.LacksNetwork(c.Pod.Pod) {
		stuck, due := h.isStuck(c)
		if stuck && !c.canTakeBack() && !c.isTakenBack() {
			h.moveStuck(c)
			return
		}

		h.requeueAt(due)
		if repatriated || h.stable > 0 {
			h.unready++
		}
		return
	}

	if !repatriated && h.stable <= 0 {
		return
	}
	if !c.Settled {
		h.unsettled = c
		return
	}

	headroom := h.policy.headroom
	if repatriated {
		headroom = 0
	}

	nodeIndex, _ := h.fitReplacement(h.capacity, h.used, c, headroom)
	if nodeIndex < 0 {
		return
	}

	h.reserveReturn(c, nodeIndex)
	if repatriated {
		h.decide(c, ComeHome, c.node, ReasonRepatriated, fmt.Sprintf("comes home from %s, as requested", c.node.place))
		return
	}

	h.stable--
	h.decide(c, ComeHome, c.node, ReasonRoomAtHome,
		fmt.Sprintf("comes home from %s: there has been capacity for %s of policy %s for %s", c.node.place,
			formatPodCount(h.policy.state.Returnable), h.policy.key(), h.policy.stabilization))
}

// reserveReturn accounts for a pod that comes home to a local node.
func (h *returnPlanner) reserveReturn(c *candidatePod, nodeIndex int) {
	h.capacity.reserve(nodeIndex, c.shape.requests)
	h.used.add(c.shape.requests, 1)
	h.slots--
	h.started++
}

// returnCandidates returns the pods that could come home, in order: repatriated pods first, then pods in the last or
// most expensive place, newest first. It includes pods that are not Ready, so that the count does not change whenever
// readiness flaps.
func (r *policyState) returnCandidates() []*candidatePod {
	var out []*candidatePod
	for _, c := range r.pods {
		if c.location == atPeer && c.Movable && !c.Migrating && c.Group == "" && c.usesDefaultScheduler() && !c.isTerminating() && !c.isReleased() {
			out = append(out, c)
		}
	}

	rank := r.placeRanks()
	slices.SortFunc(out, func(a, b *candidatePod) int {
		byRequest := 0
		if r.isRepatriated(a) != r.isRepatriated(b) {
			byRequest = 1
			if r.isRepatriated(a) {
				byRequest = -1
			}
		}
		return cmp.Or(byRequest, cmp.Compare(rank(b.node), rank(a.node)), b.CreationTimestamp.Compare(a.CreationTimestamp.Time),
			strings.Compare(b.Namespace, a.Namespace), strings.Compare(b.Name, a.Name), cmp.Compare(b.UID, a.UID))
	})
	return out
}

// isRepatriated reports whether a user has requested that the pod come home immediately.
func (r *policyState) isRepatriated(c *candidatePod) bool {
	return !r.Repatriate.IsZero() && !c.CreationTimestamp.After(r.Repatriate)
}

// placeRanks returns a function that ranks virtual nodes. Pods leave the one with the highest rank first: the last peer,
// and within it the most expensive pool. A node that the policy no longer allows ranks highest.
func (r *policyState) placeRanks() func(*node) int {
	places := slices.Clone(r.places)
	slices.SortStableFunc(places, func(a, b *place) int {
		byPrice := cmp.Compare(a.node.price.value, b.node.price.value)
		if r.Burst.Choose == v1alpha1.BurstCheapest {
			return byPrice
		}
		return cmp.Or(cmp.Compare(a.peer, b.peer), byPrice)
	})

	ranks := map[*node]int{}
	for rank, o := range places {
		ranks[o.node] = rank
	}

	return func(n *node) int {
		if rank, allowed := ranks[n]; allowed {
			return rank
		}
		return math.MaxInt
	}
}

// countFitting returns how many of the pods fit at home together, and why the first that does not fit fails.
func (p *pass) countFitting(r *policyState, candidates []*candidatePod, observed *freeCapacity, headroom int64) (n int, why string) {
	sim := observed.clone()
	used := slices.Clone(r.homeUsage)
	for _, c := range candidates {
		nodeIndex, reason := p.fitReplacement(sim, used, c, headroom)
		if nodeIndex < 0 {
			why = cmp.Or(why, reason)
			continue
		}
		s := p.replacementShape(c)
		sim.reserve(nodeIndex, s.requests)
		used.add(s.requests, 1)
		n++
	}

	return n, why
}

// recentlyUnschedulable returns a pod of the policy that became unschedulable within the stabilization window, and when
// that window ends. Such a pod shows that the scheduler finds no node at home, even if the requests seem to fit.
func (p *pass) recentlyUnschedulable(r *policyState) (c *candidatePod, until time.Time) {
	for _, c := range r.pods {
		cond := c.unschedulableCondition()
		if cond == nil || c.Spec.NodeName != "" || c.isTerminating() || len(c.shape.podClass.home) == 0 {
			continue
		}
		until = cond.LastTransitionTime.Add(r.stabilization)
		if p.in.Now.Before(until) {
			return c, until
		}
	}

	return nil, time.Time{}
}

// fitReplacement returns the local node that fits a pod's replacement, or -1 and the reason.
func (p *pass) fitReplacement(capacity *freeCapacity, used vector, c *candidatePod, headroom int64) (nodeIndex int, why string) {
	r := c.policy
	s := p.replacementShape(c)
	if !p.hasPartnerAtHome(c) {
		return -1, "no pod that the required affinity of " + c.Name + " selects is at home"
	}
	if r.threshold != nil {
		if unit := firstOverLimit(used, s.requests, r.threshold, false); unit >= 0 {
			return -1, "the threshold of " + p.snapshot.resources.format(unit, r.threshold[unit]) + " is reached"
		}
	}

	nodeIndex = capacity.fitAtHome(s)
	if nodeIndex < 0 {
		return -1, "no node has capacity for " + p.snapshot.resources.formatRequests(s.requests)
	}
	if unit := capacity.firstBelowHeadroom(s, headroom); unit >= 0 && headroom > 0 {
		return -1, fmt.Sprintf("%d%% of home's %s must stay free", headroom, p.snapshot.resources.name(unit))
	}
	return nodeIndex, ""
}
