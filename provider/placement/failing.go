package placement

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

const (
	// stuckTimeout is how long a pod may be not Ready in a peer, for example because of a missing image, before it
	// moves to a place with capacity. Such a pod serves no traffic, so the other replicas need not be Ready.
	stuckTimeout = time.Minute
	// failingPeerBackoff is how long a policy prefers other places to one in which its pods did not become Ready.
	failingPeerBackoff = 10 * time.Minute
)

// isStuck reports whether a pod has been not Ready in its peer for stuckTimeout, and when that time ends. The pod's
// state is unknown while its node is not Ready, so due is then zero, and the timeout restarts when the node recovers.
// The same holds while the pod has no network.
func (p *pass) isStuck(c *candidatePod) (stuck bool, due time.Time) {
	i, known := p.snapshot.byName[c.Spec.NodeName]
	if !known || Ready(c.Pod.Pod) || podstatus.LacksNetwork(c.Pod.Pod) {
		return false, time.Time{}
	}

	ready := NodeReady(p.snapshot.nodes[i].Node)
	if ready == nil {
		return false, time.Time{}
	}

	since := later(unreadySince(c.Pod.Pod), boundSince(c.Pod.Pod)) // the pod may have been pending for a long time
	since = later(since, ready.LastTransitionTime.Time)
	if cond := c.pendingTwin(); cond != nil {
		since = later(since, cond.LastTransitionTime.Time)
	}
	if started := c.Status.StartTime; started != nil {
		since = later(since, started.Time)
	} else { // the twin has no node, or its kubelet has not reported yet
		since = since.Add(p.snapshot.nodes[i].startsWithin())
	}

	due = since.Add(stuckTimeout)
	return !p.in.Now.Before(due), due
}

// recordFailingPlaces records the places in which pods do not become Ready, and expires old records.
func (p *pass) recordFailingPlaces() {
	p.failing = maps.Clone(p.in.History.Failing)
	maps.DeleteFunc(p.failing, func(_ string, last time.Time) bool { return p.in.Now.Sub(last) >= failingPeerBackoff })
	for _, r := range p.policies {
		if len(r.places)+len(r.missing) < 2 {
			continue // there is no alternative
		}

		for _, c := range r.pods {
			if c.location != atPeer || c.isTerminating() || c.isReleased() {
				continue
			}
			if stuck, due := p.isStuck(c); !stuck {
				p.requeueAt(due)
				continue
			}
			if p.failing == nil {
				p.failing = map[string]time.Time{}
			}
			p.failing[failingKey(r, c.node)] = p.in.Now
		}
	}
}

func failingKey(r *policyState, n *node) string { return r.key() + " " + n.place }

func (p *pass) isFailing(r *policyState, n *node) bool {
	if len(p.failing) == 0 {
		return false
	}
	_, found := p.failing[failingKey(r, n)]
	return found
}

// moveStuck moves a stuck pod home or, if home has no capacity, to another place. It does not wait for
// the stabilization window, unless pods that came home have recently turned out not to fit.
func (h *returnPlanner) moveStuck(c *candidatePod) {
	if i, _ := h.fitReplacement(h.capacity, h.used, c, 0); i >= 0 {
		if h.stable <= 0 && h.policy.failedReturns > 0 && !h.policy.isRepatriated(c) {
			return
		}
		h.reserveReturn(c, i)
		h.stable--
		h.decide(c, ComeHome, c.node, ReasonNotReadyAway,
			fmt.Sprintf("comes home from %s, where it has not been Ready for %s", c.node.place, stuckTimeout))
		return
	}

	if c.KeptAtHome != "" || h.policy.returnsOnRequest() || !h.isFailing(h.policy, c.node) {
		return
	}

	replacement := h.replacement(c)
	h.policy.chargePeer(c.peer, c.shape.requests, -1)
	options := slices.DeleteFunc(h.options(newBatch(replacement)), func(o *place) bool { return h.isFailing(h.policy, o.node) })
	if len(options) == 0 {
		h.policy.chargePeer(c.peer, c.shape.requests, 1)
		return
	}

	to, _ := h.policy.best(c, options)
	h.reserve(to.node, replacement.shape)
	h.policy.chargePeer(to.node.peer, c.shape.requests, 1)
	h.slots--
	h.started++
	h.decide(c, ComeHome, c.node, ReasonNotReadyAway,
		fmt.Sprintf("leaves %s, where it has not been Ready for %s: home has no capacity, but %s does", c.node.place,
			stuckTimeout, to.node.place))
}
