package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// All twins of a pool have one priority in the provider, so preemption among them happens at home. If the virtual node is
// full, the scheduler does it for a pod that tolerates the node. If the virtual node has capacity that the provider cannot
// deliver, the scheduler sees no reason to, and preempt does it.

const (
	// preemptionTimeout is how long a pod waits for the capacity of its victims before it tries something else.
	preemptionTimeout = time.Minute
	// maxVictims limits the evictions for one pod. A pod that still has no node lacks something other than capacity.
	maxVictims = 3
)

func (c *candidatePod) mayPreempt() bool {
	return c.Spec.PreemptionPolicy == nil || *c.Spec.PreemptionPolicy != corev1.PreemptNever
}

// lowerPods returns the pods on a virtual node that c may preempt, highest priority first.
func (n *node) lowerPods(c *candidatePod) []*candidatePod {
	if !c.mayPreempt() {
		return nil
	}
	first, _ := slices.BinarySearchFunc(n.pods, priority(c.Pod.Pod), func(o *candidatePod, limit int32) int {
		if priority(o.Pod.Pod) < limit {
			return 1
		}
		return -1
	})
	return n.pods[first:]
}

// fitsByPreemption reports whether a pod would get a node behind a virtual node if pods of lower priority left it.
func (p *pass) fitsByPreemption(c *candidatePod, n *node) bool {
	free := slices.Clone(p.capacity.free[n.index])
	if free.firstInsufficient(c.shape.requests) < 0 {
		return p.victimFor(c, n) != nil
	}
	for _, o := range n.lowerPods(c) {
		if !pinnedToNode(o.Pod.Pod) {
			free.add(o.shape.requests, 1)
		}
		if free.firstInsufficient(c.shape.requests) < 0 {
			return true
		}
	}
	return false
}

// victimFor returns the running pod with the lowest priority whose place c could take, or nil. The twins' nodes are not
// known, so one victim must be enough, and c must not require more of a node than it does.
func (p *pass) victimFor(c *candidatePod, n *node) *candidatePod {
	if c.constrained || c.hasPVC() || c.Spec.Affinity != nil && c.Spec.Affinity.PodAntiAffinity != nil &&
		len(c.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution) > 0 {
		return nil
	}
	for _, o := range slices.Backward(n.lowerPods(c)) {
		_, tried := p.preempted[o.UID] // its PodDisruptionBudget may have refused
		if !tried && !o.leaving && !o.isTerminating() && !pinnedToNode(o.Pod.Pod) && o.Status.StartTime != nil && o.pendingTwin() == nil &&
			o.shape.requests.firstInsufficient(c.shape.requests) < 0 && nodeRequirementsKey(o.Pod.Pod) == nodeRequirementsKey(c.Pod.Pod) {
			return o
		}
	}
	return nil
}

// nodeRequirementsKey returns a key that is equal for pods whose twins may run on the same nodes of a pool.
func nodeRequirementsKey(pod *corev1.Pod) string {
	selector := maps.Clone(pod.Spec.NodeSelector)
	delete(selector, v1alpha1.LabelPeer)
	delete(selector, v1alpha1.LabelPool)
	key := fmt.Sprint(selector)
	if a := pod.Spec.Affinity; a != nil && a.NodeAffinity != nil && a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil {
		for _, term := range a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
			for _, r := range term.MatchExpressions {
				if !v1alpha1.IsSpillwayKey(r.Key) {
					key += r.String()
				}
			}
		}
	}
	return key
}

// needsNode reports whether the provider's scheduler lacks the resources for the pod's twin, and the pod is not about to go.
func (c *candidatePod) needsNode() bool {
	cond := c.pendingTwin()
	return cond != nil && cond.Reason == v1alpha1.ReasonTwinUnschedulable && !c.leaving && !c.isTerminating() && !c.isTakenBack() &&
		(strings.Contains(cond.Message, "Insufficient ") || strings.Contains(cond.Message, "Too many pods"))
}

// loadPreemptions drops the records of deleted pods and old ones of running pods, and finds the pods that still wait for the
// capacity of their victims.
func (p *pass) loadPreemptions() {
	p.preempted = map[types.UID]Return{}
	for _, c := range p.pods {
		last, found := p.in.History.Preempted[c.UID]
		if !found || c.location != atPeer || c.pendingTwin() == nil && p.in.Now.Sub(last.Last) >= failingPeerBackoff {
			continue
		}
		p.preempted[c.UID] = last
		if until := last.Last.Add(2 * preemptionTimeout); c.needsNode() && c.node.preemptor == nil && p.in.Now.Before(until) {
			c.node.preemptor = c
			p.requeueAt(until)
		}
	}
}

// isHeldFrom reports whether a pod must stay off a virtual node, where it could take the capacity that was freed for another.
func (n *node) isHeldFrom(c *candidatePod) bool {
	return n.preemptor != nil && priority(c.Pod.Pod) < priority(n.preemptor.Pod.Pod)
}

// preempt evicts a victim for each pod whose twin gets no node, and that is not taken back.
func (p *pass) preempt() {
	if p.takeBackPaused {
		return
	}
	for _, n := range p.snapshot.virtual {
		freeing := -1 // how many victims are terminating, and not yet counted for a pod
		for _, c := range n.pods {
			if !c.needsNode() || p.preempted[c.UID].Failed >= maxVictims || len(n.lowerPods(c)) == 0 || !p.isDue([]*candidatePod{c}, false) {
				continue
			}
			if freeing < 0 {
				freeing = countFunc(n.lowerPods(c), (*candidatePod).isTerminating)
			}
			retry := p.preempted[c.UID].Last.Add(preemptionTimeout)
			if freeing > 0 || p.in.Now.Before(retry) {
				freeing = max(0, freeing-1)
				p.requeueAt(retry)
			} else if victim := p.victimFor(c, n); victim != nil {
				p.decidePreempt(c, victim)
			}
		}
	}
}

func (p *pass) decidePreempt(c, victim *candidatePod) {
	p.preempted[c.UID] = Return{Last: p.in.Now, Failed: p.preempted[c.UID].Failed + 1}
	p.preempted[victim.UID], victim.leaving = Return{Last: p.in.Now}, true
	p.requeueAt(p.in.Now.Add(preemptionTimeout))
	p.decide(victim, Preempt, c.node, ReasonPreempted, fmt.Sprintf("preempted by pod %s, for which %s has no node", c.UID, c.node.place))
}

func countFunc[T any](list []T, matches func(T) bool) (n int) {
	for _, item := range list {
		if matches(item) {
			n++
		}
	}
	return n
}
