package placement

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodestatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// decideBeforeAutoscaler sends a gated pod that does not fit at home to a peer before the scheduler sees it. Some
// autoscalers add a node within a second of a pod becoming unschedulable. The replacements of pods whose node an
// autoscaler removes are gated too, so a scale-down at home can make pods overflow.
func (p *pass) decideBeforeAutoscaler(c *candidatePod) {
	if p.projectedCapacity().fitAtHome(c.shape) >= 0 || p.mayPreemptAtHome(c) {
		p.admit(c, ReasonRoomAtHome, "there is capacity at home")
		return
	}

	why := "no node at home has capacity for " + p.snapshot.resources.formatRequests(c.shape.requests)
	b := newBatch(c)
	if n, message := p.choose(b); n == nil {
		p.admit(c, ReasonNoPeerHasRoom, why+". "+message+": stays at home, where an autoscaler may add a node")
		return
	}
	p.send(b, ReasonNoRoomAtHome, why)
}

// projectedCapacity returns the free capacity after the scheduler has placed the unscheduled pods at home.
func (p *pass) projectedCapacity() *freeCapacity {
	if p.projected == nil {
		p.projected = p.capacity.clone()
		for _, c := range p.pods {
			if c.location == unscheduled && !c.isTerminating() {
				p.projected.reserveAtHome(c.shape)
			}
		}
	}
	return p.projected
}

// reserveAtHome reserves capacity for a pod on a local node, and reports whether one fits.
func (r *freeCapacity) reserveAtHome(s *podShape) bool {
	i := r.fitAtHome(s)
	if i >= 0 {
		r.reserve(i, s.requests)
	}
	return i >= 0
}

// mayPreemptAtHome reports whether the scheduler may preempt pods at home for c.
func (p *pass) mayPreemptAtHome(c *candidatePod) bool {
	if !c.mayPreempt() {
		return false
	}
	// the lowest priorities are last
	for i := len(p.pods) - 1; i >= 0 && priority(p.pods[i].Pod.Pod) < priority(c.Pod.Pod); i-- {
		if p.pods[i].location == atHome {
			return true
		}
	}
	return false
}

// prefersPeers reports whether pods go to peers before an autoscaler adds nodes.
func (r *policyState) prefersPeers() bool {
	return r.Burst.ClusterAutoscaler == v1alpha1.AutoscalerLast
}

// joinTimeout is how long a new node at home that takes no pods yet is expected to do so soon.
const joinTimeout = 5 * time.Minute

// skipsWait reports whether an unschedulable pod overflows without waiting for the policy's after.
func (p *pass) skipsWait(c *candidatePod) bool {
	b := c.policy.Burst
	return b.Wait == v1alpha1.BurstWaitIfCapacityExpected && b.ClusterAutoscaler != v1alpha1.AutoscalerFirst && !p.expectsCapacity(c)
}

// expectsCapacity reports whether a pod may soon get a node at home. It reserves that capacity, so that only as many pods
// wait as would fit.
func (p *pass) expectsCapacity(c *candidatePod) bool {
	if c.Status.NominatedNodeName != "" || p.snapshot.joining {
		return true
	}

	if p.expected == nil {
		p.expected = newFreeCapacity(p.snapshot)
		for _, o := range p.pods {
			if o.location == atHome && !o.isTerminating() {
				p.expected.reserve(o.node.index, o.shape.requests)
			}
		}
	}

	return p.expected.reserveAtHome(c.shape)
}

// isJoining reports whether a local node is new and not Ready yet.
func isJoining(n *corev1.Node, now time.Time) bool {
	notReady := func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeNotReady }
	return now.Sub(n.CreationTimestamp.Time) < joinTimeout && (!nodestatus.IsReady(n) || slices.ContainsFunc(n.Spec.Taints, notReady))
}
