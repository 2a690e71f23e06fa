package placement

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// stuckTimeout is how long a pod may be not Ready in a peer, for example because of a missing image, before it
	// moves to a place with capacity. Such a pod serves no traffic, so the other replicas need not be Ready.
	stuckTimeout = time.Minute
	// failingPeerBackoff is how long a policy prefers other peers to one in which its pods did not become Ready.
	failingPeerBackoff = 10 * time.Minute
)

// isStuck reports whether a pod has been not Ready in its peer for stuckTimeout, and when that time ends. The pod's
// state is unknown while its node is not Ready, so due is then zero, and the timeout restarts when the node recovers.
func (p *pass) isStuck(c *candidatePod) (stuck bool, due time.Time) {
	i, known := p.snapshot.byName[c.Spec.NodeName]
	if !known || Ready(c.Pod.Pod) {
		return false, time.Time{}
	}
	ready := NodeReady(p.snapshot.nodes[i].Node)
	if ready == nil {
		return false, time.Time{}
	}
	since := later(unreadySince(c.Pod.Pod), boundSince(c.Pod.Pod)) // the pod may have been pending for a long time
	due = later(since, ready.LastTransitionTime.Time).Add(stuckTimeout)
	return !p.in.Now.Before(due), due
}

// recordFailingPeers records the peers in which pods do not become Ready, and expires old records.
func (p *pass) recordFailingPeers() {
	p.failing = maps.Clone(p.in.History.Failing)
	maps.DeleteFunc(p.failing, func(_ string, last time.Time) bool { return p.in.Now.Sub(last) >= failingPeerBackoff })
	for _, r := range p.policies {
		if len(r.Peers) < 2 {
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
			p.failing[failingKey(r, c.peer)] = p.in.Now
		}
	}
}

func failingKey(r *policyState, peer string) string { return r.key() + " " + peer }

func (p *pass) isFailing(r *policyState, peer string) bool {
	_, found := p.failing[failingKey(r, peer)]
	return found
}

// withoutFailingPeers drops the peers in which the policy's pods do not become Ready, unless no peer would remain.
func (p *pass) withoutFailingPeers(r *policyState, options []peerOption) []peerOption {
	left := slices.DeleteFunc(slices.Clone(options), func(o peerOption) bool { return p.isFailing(r, r.Peers[o.index].Name) })
	if len(left) == 0 {
		return options
	}
	return left
}

// tryOtherPeer moves a stuck pod out of its peer if home has no capacity and another peer has, and reports whether it
// did.
func (h *returnPlanner) tryOtherPeer(c *candidatePod) bool {
	if stuck, _ := h.pass.isStuck(c); !stuck || c.KeptAtHome != "" || h.stable > 0 || h.policy.returnsOnRequest() ||
		!h.isFailing(h.policy, c.peer) {
		return false
	}
	options, _ := h.peerOptions(c)
	options = slices.DeleteFunc(options, func(o peerOption) bool { return h.isFailing(h.policy, h.policy.Peers[o.index].Name) })
	if len(options) == 0 {
		return false
	}
	to := options[0]
	h.capacity.reserve(to.node, c.shape.requests)
	h.slots--
	h.started++
	h.decide(c, ComeHome, c.peer, ReasonNotReadyAway,
		fmt.Sprintf("leaves %s, where it has not been Ready for %s: home has no capacity, but %s does", c.peer,
			stuckTimeout, h.policy.Peers[to.index].Name))
	return true
}
