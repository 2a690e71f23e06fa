package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// All twins of a pool have the same priority in the provider, so preemption among them must happen at home. If the
// virtual node is full, home's scheduler preempts for a pod that tolerates the node. If the virtual node shows
// capacity that the provider cannot deliver, the scheduler binds the pod without preempting, and the twin stays
// pending. pass.preempt evicts a victim in that case.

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

// victimFor returns the running pod with the lowest priority whose eviction would free a node for the twin of c, or
// nil. Home does not know which twins share a node, so a single victim must request at least as much as c, and have
// the same node requirements.
func (p *pass) victimFor(c *candidatePod, n *node) *candidatePod {
	if c.constrained || removal.HasPVC(c.Pod.Pod) || (c.Spec.Affinity != nil && c.Spec.Affinity.PodAntiAffinity != nil &&
		len(c.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution) > 0) {
		return nil
	}

	for _, o := range slices.Backward(n.lowerPods(c)) {
		_, tried := p.preempted[o.UID] // a PodDisruptionBudget may have refused this pod's eviction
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

// needsNode reports whether the pod's twin is unschedulable for lack of resources, so that preemption could help. It
// is false for a pod that is already leaving, terminating or being taken back.
func (c *candidatePod) needsNode() bool {
	cond := c.pendingTwin()
	return cond != nil && cond.Reason == v1alpha1.ReasonTwinUnschedulable && !c.leaving && !c.isTerminating() && !c.isTakenBack() &&
		(strings.Contains(cond.Message, "Insufficient ") || strings.Contains(cond.Message, "Too many pods"))
}

// loadPreemptions copies the preemption history into the pass, except for pods that are no longer in a peer, and for
// old records of pods whose twins are not pending. It marks a pod that still waits for its victims' capacity as the
// preemptor of its virtual node, which keeps pods of lower priority off that node.
func (p *pass) loadPreemptions() {
	p.preempted = map[types.UID]Return{}
	for _, c := range p.pods {
		last, found := p.in.History.Preempted[c.UID]
		if !found || c.location != atPeer || (c.pendingTwin() == nil && p.in.Now.Sub(last.Last) >= failingPeerBackoff) {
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
	p.preempted[victim.UID] = Return{Last: p.in.Now}
	victim.leaving = true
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
