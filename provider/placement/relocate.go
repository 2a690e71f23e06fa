package placement

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// GetsNoTwin reports whether a pod is bound to a virtual node that it may not use, or whose pool was removed.
func GetsNoTwin(pod *corev1.Pod) bool {
	cond := podstatus.Condition(pod, v1alpha1.PodConditionOffloaded)
	if cond == nil || cond.Status != corev1.ConditionFalse {
		return false
	}
	return cond.Reason == removal.ReasonNotAllowed || cond.Reason == removal.ReasonPoolRemoved
}

// relocate decides for the pods that cannot stay on their virtual nodes. Their own constraints are outdated, so
// Pod.Replacement says where they can go.
func (p *pass) relocate() {
	var waiting []*candidatePod
	for _, c := range p.pods {
		switch {
		case c.Replacement == nil || c.location != atPeer || c.isReleased():
		case c.isTakenBack(), c.isTerminating() && removal.IsStatefulSetPod(c.Pod.Pod):
			p.reserveElsewhere(c) // its replacement does not exist yet
		case !c.isTerminating():
			waiting = append(waiting, c)
		}
	}

	for _, c := range waiting {
		hasNotStarted := GetsNoTwin(c.Pod.Pod) || c.pendingTwin() != nil
		if hasNotStarted && removal.CanTakeBack(c.Pod.Pod) {
			p.relocatePending(c)
		} else if c.Misfit != "" {
			p.relocateMisfit(c)
		}
	}
}

// relocatePending takes back a pod that has no running twin. A pod leaves a removed pool even if it fits nowhere else,
// because it would keep the pool's virtual node from being deleted.
func (p *pass) relocatePending(c *candidatePod) {
	cond := podstatus.Condition(c.Pod.Pod, v1alpha1.PodConditionOffloaded)
	due := later(cond.LastTransitionTime.Time, boundSince(c.Pod.Pod)).Add(takeBackTimeout << p.repeats(c))
	switch {
	case p.in.Now.Before(due):
		p.requeueAt(due)
	case cond.Reason == removal.ReasonPoolRemoved:
		if !c.Migrating {
			p.recordTakeBack(c, "is no longer offered or borrowed")
		}
	case toleratesVirtualNodes(c.Pod.Pod): // otherwise its template has a nodeName
		if to := p.reserveElsewhere(c); to != "" {
			p.recordTakeBack(c, "may not run it, and "+to+" has capacity")
		}
	}
}

// relocateMisfit moves a misfit once another place can take it. A Job's pod finishes where it is.
func (p *pass) relocateMisfit(c *candidatePod) {
	if removal.IsJobPod(c.Pod.Pod) || c.Stays != "" {
		return
	}

	if to := p.reserveElsewhere(c); to != "" {
		c.leaving = true
		p.decide(c, Leave, c.node, v1alpha1.ReasonMisfits, fmt.Sprintf("leaves %s, and %s has capacity: %s", c.node.place, to, c.Misfit))
	}
}

// reserveElsewhere reserves capacity for c.Replacement. It returns the name of the place, or "" if there is none.
func (p *pass) reserveElsewhere(c *candidatePod) string {
	next := &candidatePod{Pod: c.Pod, policy: c.policy, location: unscheduled, constrained: c.constrained}
	next.Pod.Pod = c.Replacement.Pod
	next.shape = p.snapshot.shape(c.Replacement.Pod, c.shape.requests, false)
	if c.Migrating {
		next.policy = nil // a Migration overrides its threshold and its peers
	}

	if c.Replacement.CanRun(nil) && p.reserveAllAtHome([]*candidatePod{next}) {
		return "home"
	}

	for _, n := range p.peerNodesFor(next) {
		if n == c.node || !p.fits(n, next.shape) || p.hasFailed(c, n) || !c.Replacement.CanRun(n.Node) {
			continue
		}

		p.reserve(n, next.shape)
		if c.policy != nil {
			c.policy.chargePeer(n.peer, next.shape.requests, 1)
		}
		return n.place
	}

	return ""
}

// peerNodesFor returns the virtual nodes that are within the limits of a pod's burst policy, or all without one.
func (p *pass) peerNodesFor(c *candidatePod) []*node {
	if c.policy == nil {
		return p.snapshot.virtual
	}

	var nodes []*node
	for _, option := range p.options(newBatch(c)) {
		nodes = append(nodes, option.node)
	}
	return nodes
}
