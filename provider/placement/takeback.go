package placement

import (
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// takeBackTimeout is how long a twin may be pending, in addition to the time that a new node takes.
	takeBackTimeout = 30 * time.Second
	// takeBackInterval is the pause after pods were taken back. Until their replacements exist, the capacity that those
	// need would seem free.
	takeBackInterval = 5 * time.Second
)

// pendingTwin returns the Offloaded condition of a pod whose twin is unschedulable, was refused or cannot start,
// or nil.
func pendingTwin(pod *corev1.Pod) *corev1.PodCondition {
	cond := podstatus.Condition(pod, v1alpha1.PodConditionOffloaded)
	if cond != nil && cond.Status == corev1.ConditionFalse && pendingProblem(cond.Reason) != "" {
		return cond
	}
	return nil
}

// pendingProblem describes a reason of the Offloaded condition for which a pod may be taken back, or returns "".
func pendingProblem(reason string) string {
	switch reason {
	case v1alpha1.ReasonTwinUnschedulable:
		return "has no node for it"
	case v1alpha1.ReasonTwinRefused:
		return "refuses it"
	case v1alpha1.ReasonTwinCannotStart:
		return "cannot start it"
	}
	return ""
}

// HasPendingTwin reports whether a pod's twin is unschedulable, was refused or cannot start.
func HasPendingTwin(pod *corev1.Pod) bool { return pendingTwin(pod) != nil }

// MayGetNewNode reports whether the provider's autoscaler may add a node for a pod's unschedulable twin. Autoscalers do
// not report on every pod, so without a report the pool of its virtual node, which is one of nodes, decides.
func MayGetNewNode(pod *corev1.Pod, nodes []*corev1.Node) bool {
	cond := pendingTwin(pod)
	if cond == nil {
		return false
	}

	if report := autoscaler.ParseScaleUp(cond.Message); report != "" {
		return report == autoscaler.ScaleUpTriggered
	}

	i := slices.IndexFunc(nodes, func(n *corev1.Node) bool { return n.Name == pod.Spec.NodeName })
	if i < 0 {
		return false
	}

	pool := nodepool.InfoOf(nodes[i])
	return pool != nil && pool.Grows != nil
}

func (c *candidatePod) pendingTwin() *corev1.PodCondition { return pendingTwin(c.Pod.Pod) }

// scaleUp returns what the provider's autoscaler has said about the pod's unschedulable twin.
func (c *candidatePod) scaleUp() autoscaler.ScaleUp {
	if cond := c.pendingTwin(); cond != nil && cond.Reason == v1alpha1.ReasonTwinUnschedulable {
		return autoscaler.ParseScaleUp(cond.Message)
	}
	return ""
}

// isTakenBack reports whether the pod is about to be deleted because of an earlier TakeBack.
func (c *candidatePod) isTakenBack() bool {
	_, found := c.Annotations[v1alpha1.AnnotationTakeBack]
	return found && c.location == atPeer
}

// canTakeBack reports whether the pod's twin is pending, and a replacement of the pod could run elsewhere.
func (c *candidatePod) canTakeBack() bool {
	if c.location != atPeer || c.pendingTwin() == nil || c.isTerminating() || c.Migrating || c.Replacement != nil {
		return false
	}
	// A pod that was not sent and does not tolerate its node has a template with nodeName.
	placed := (c.policy != nil && len(c.attempts) > 0) || (c.Steered && toleratesVirtualNodes(c.Pod.Pod))
	return placed && removal.CanTakeBack(c.Pod.Pod) && !pinnedToNode(c.Pod.Pod)
}

func toleratesVirtualNodes(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Tolerations, func(t corev1.Toleration) bool {
		return t.Key == v1alpha1.TaintVirtualNode || t.Key == ""
	})
}

// takeBackKey returns the key of History.TakenBack for a pod's controller and a virtual node.
func takeBackKey(c *candidatePod, n *node) string { return string(c.owner()) + " " + n.Name }

// wasTakenBack reports whether pods of the same controller were recently taken back from a virtual node, or are due
// to be.
func (p *pass) wasTakenBack(c *candidatePod, n *node) bool {
	if len(p.takenBack)+len(p.overdue) == 0 {
		return false
	}
	key := takeBackKey(c, n)
	last, found := p.takenBack[key]
	return (found && p.in.Now.Sub(last.Last) < failingPeerBackoff) || p.overdue[key]
}

// loadTakeBacks expires the records of earlier take-backs, and restores those of pods that are still being deleted.
func (p *pass) loadTakeBacks() {
	p.takenBack = map[string]Return{}
	p.takenNow = map[string]Return{}
	p.overdue = map[string]bool{}
	for _, c := range p.pods {
		if c.location != atPeer || (c.pendingTwin() == nil && !c.isTakenBack()) {
			continue
		}

		key := takeBackKey(c, c.node)
		if last, found := p.in.History.TakenBack[key]; found {
			p.takenBack[key] = last // the backoff lasts as long as twins are pending there
		} else if c.isTakenBack() {
			p.takenBack[key] = Return{Last: p.in.Now}
		}
		if c.pendingTwin() == nil {
			continue
		}

		if due := takeBackDue(c, 0, false); p.in.Now.Before(due) {
			p.requeueAt(due)
		} else {
			p.overdue[key] = true
			if c.policy != nil {
				c.policy.state.Stalled++
			}
		}
	}

	for key, last := range p.in.History.TakenBack {
		if p.in.Now.Sub(last.Last) < 2*failingPeerBackoff<<last.Failed {
			p.takenBack[key] = last
		}
	}
}

// takeBackDue returns when a pod with a pending twin has waited long enough. toExisting is true if its replacement
// would need no new node.
//
// Karpenter rate-limits its Events about new nodes, and the cluster autoscaler writes none for pods that fit a node which
// is starting. So such an Event counts for all twins of the pool.
func takeBackDue(c *candidatePod, doublings int, toExisting bool) time.Time {
	cond := c.pendingTwin()
	due := later(cond.LastTransitionTime.Time, boundSince(c.Pod.Pod)).Add(takeBackTimeout << doublings)
	switch {
	case c.scaleUp() == autoscaler.ScaleUpRefused:
		return due.Add(-takeBackTimeout)
	case cond.Reason != v1alpha1.ReasonTwinUnschedulable, toExisting && !c.node.scalingUp:
		return due
	}
	return due.Add(c.node.startsWithin())
}

// repeats returns how often in a row the replacements of pods that were taken back have ended up on c's node again.
func (p *pass) repeats(c *candidatePod) int {
	last, found := p.takenBack[takeBackKey(c, c.node)]
	if found && !c.CreationTimestamp.Time.Before(last.Last.Truncate(time.Second)) {
		return min(last.Failed+1, maxBackoffDoublings)
	}
	return last.Failed
}

// takeBack decides which pods with pending twins are replaced elsewhere. homeless are the unbound pods for which home has
// no capacity; they come first.
func (p *pass) takeBack(homeless []*candidatePod) {
	marked, due := p.takeBackCandidates()
	if len(due) == 0 {
		return
	}

	var resume time.Time
	for _, last := range p.takenBack {
		resume = later(resume, last.Last.Add(takeBackInterval))
	}

	p.takeBackPaused = p.in.Now.Before(resume)
	if p.takeBackPaused {
		p.requeueAt(resume)
		return
	}

	for _, c := range homeless {
		if c.location == unscheduled && c.group == nil && (c.policy != nil || c.Steered) {
			p.reserveInPeer([]*candidatePod{c}, nil, false)
		}
	}

	for _, pods := range marked {
		p.reserveReplacements(pods, false)
	}

	for _, pods := range due {
		if to := p.reserveReplacements(pods, !p.isDue(pods, false)); to != "" {
			p.decideTakeBack(pods, to+" has capacity")
		}
	}
}

// takeBackCandidates returns the pods that are being taken back and those that are due, each alone or with its group. It
// completes the take-back of a group of which only some members are marked.
func (p *pass) takeBackCandidates() (marked, due [][]*candidatePod) {
	for _, c := range p.pods {
		if (c.group == nil && (c.isTerminating() || (!c.isTakenBack() && !c.canTakeBack()))) || (c.group != nil && c != c.group.members[0]) {
			continue
		}

		pods := []*candidatePod{c}
		if c.group != nil {
			pods = c.group.members
		}
		if slices.ContainsFunc(pods, func(o *candidatePod) bool {
			return (c.group != nil && o.policy == nil) || (o.location != gated && !o.isTakenBack() && !o.canTakeBack())
		}) {
			continue
		}

		if slices.ContainsFunc(pods, (*candidatePod).isTakenBack) {
			marked = append(marked, pods)
			p.decideTakeBack(pods, "its group is being taken back")
		} else if p.isDue(pods, true) {
			due = append(due, pods)
		}
	}

	return marked, due
}

// isDue reports whether some of the pods are bound, and all of those have waited long enough. The state of a twin is
// unknown while its virtual node is not Ready.
func (p *pass) isDue(pods []*candidatePod, toExisting bool) bool {
	var due time.Time
	for _, c := range pods {
		if c.location == gated {
			continue
		}
		ready := NodeReady(c.node.Node)
		if ready == nil {
			return false
		}
		due = later(due, later(takeBackDue(c, p.repeats(c), toExisting), ready.LastTransitionTime.Add(takeBackTimeout)))
	}

	p.requeueAt(due)
	return !due.IsZero() && !p.in.Now.Before(due)
}

func (p *pass) decideTakeBack(pods []*candidatePod, why string) {
	for _, c := range pods {
		if c.location != atPeer || c.isTakenBack() {
			continue
		}

		problem := pendingProblem(c.pendingTwin().Reason)
		if c.scaleUp() == autoscaler.ScaleUpRefused {
			problem = "cannot add a node for it"
		}

		p.recordTakeBack(c, problem+", and "+why)
	}
}

// recordTakeBack decides to take a pod back. why continues a sentence that begins with the pod's place.
func (p *pass) recordTakeBack(c *candidatePod, why string) {
	c.leaving = true
	key := takeBackKey(c, c.node)
	p.takenNow[key] = Return{Last: p.in.Now, Failed: max(p.repeats(c), p.takenNow[key].Failed)}
	p.decide(c, TakeBack, c.node, ReasonNoNodeInPeer, fmt.Sprintf("taken back: %s %s", c.node.place, why))
}

// reserveReplacements reserves capacity for the replacements of pods, all at home or all in one other place. It returns
// the name of that place, or "" if there is none. With onlyExisting, it skips places that would have to add a node.
func (p *pass) reserveReplacements(pods []*candidatePod, onlyExisting bool) string {
	var from *candidatePod
	replacements := make([]*candidatePod, 0, len(pods))
	for _, c := range pods {
		if c.location == atPeer {
			from = c
		}
		replacements = append(replacements, p.replacement(c))
	}

	largestFirst(replacements)
	chargeSource := func(times int64) { // pods that leave do not count against the limits of their peer
		for _, c := range pods {
			if c.policy != nil {
				c.policy.chargePeer(c.peer, c.shape.requests, times)
			}
		}
	}

	chargeSource(-1)
	if !slices.ContainsFunc(pods, func(c *candidatePod) bool { return c.PeersOnly || !p.hasPartnerAtHome(c) }) &&
		p.reserveAllAtHome(replacements) {
		return "home"
	}
	if n := p.reserveInPeer(replacements, from, onlyExisting); n != nil {
		return n.place
	}

	chargeSource(1)
	return ""
}

// replacement returns the pod that c's controller would create instead of c.
func (p *pass) replacement(c *candidatePod) *candidatePod {
	return &candidatePod{Pod: c.Pod, policy: c.policy, location: unscheduled, shape: p.replacementShape(c), constrained: c.constrained}
}

// reserveAllAtHome reserves capacity at home for all pods or none, within their thresholds. No threshold holds
// a pod that is kept at home.
func (p *pass) reserveAllAtHome(pods []*candidatePod) bool {
	var shares []share
	if pods[0].policy != nil && pods[0].KeptAtHome == "" {
		shares = newBatch(pods...).shares
	}
	if slices.ContainsFunc(shares, func(s share) bool { return s.overThreshold() >= 0 }) || !p.capacity.fitAllAtHome(pods) {
		return false
	}

	for _, c := range pods {
		p.capacity.reserveAtHome(c.shape)
	}

	for _, s := range shares {
		s.policy.homeUsage.add(s.requests, 1)
	}
	return true
}

// reserveInPeer reserves capacity for all pods or none on a virtual node, and returns it. If they replace the pod from, it
// skips the nodes on which the twins of that pod's controller get no node either.
func (p *pass) reserveInPeer(pods []*candidatePod, from *candidatePod, onlyExisting bool) *node {
	c := pods[0]
	if slices.ContainsFunc(pods, func(o *candidatePod) bool { return o.KeptAtHome != "" }) {
		return nil
	}

	skip := func(n *node) bool {
		return (from != nil && (n == from.node || p.hasFailed(from, n))) || (onlyExisting && !n.hasExistingNode(c.shape))
	}
	if c.policy == nil {
		return p.virtualNodeFor(c, func(n *node) bool { return !skip(n) })
	}

	options := slices.DeleteFunc(p.options(newBatch(pods...)), func(o *place) bool { return skip(o.node) })
	if len(options) == 0 {
		return nil
	}

	to, _ := c.policy.best(c, options)
	for _, o := range pods {
		p.reserve(to.node, o.shape)
		o.policy.chargePeer(to.node.peer, o.shape.requests, 1)
	}
	return to.node
}

// hasFailed reports whether twins of c's controller get no node behind a virtual node, or recently got none. That time
// doubles with each repetition, so that pods do not alternate between two places.
func (p *pass) hasFailed(c *candidatePod, n *node) bool {
	key := takeBackKey(c, n)
	if last, found := p.takenBack[key]; found {
		if until := last.Last.Add(failingPeerBackoff << last.Failed); p.in.Now.Before(until) {
			p.requeueAt(until)
			return true
		}
	}
	return p.overdue[key]
}

// takeBackHistory returns History.TakenBack for the next pass.
func (p *pass) takeBackHistory() map[string]Return {
	maps.Copy(p.takenBack, p.takenNow)
	return p.takenBack
}
