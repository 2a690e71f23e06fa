package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	schedulingcorev1 "k8s.io/component-helpers/scheduling/corev1"

	"github.com/spillway-dev/spillway/internal/podaffinity"
	"github.com/spillway-dev/spillway/internal/volumes"
)

// unscheduledGrace is how long a pod may be unscheduled before a PVC that does not always prevent scheduling is reported.
const unscheduledGrace = 10 * time.Second

func isHardSpread(c corev1.TopologySpreadConstraint) bool {
	return c.WhenUnsatisfiable == corev1.DoNotSchedule
}

// isConstrained reports whether conflict can return a reason for the pod. The result can differ between pods of one
// shape.
func (c *candidatePod) isConstrained() bool {
	return c.Volumes.Peer != "" || len(c.Volumes.Topologies) > 0 || len(podaffinity.Required(c.Pod.Pod)) > 0 ||
		slices.ContainsFunc(c.Spec.TopologySpreadConstraints, isHardSpread)
}

// conflict explains why a pod cannot run on a virtual node that its selectors and tolerations allow. It returns "" if
// no reason is known.
func (p *pass) conflict(c *candidatePod, n *node) string {
	if peer := c.Volumes.Peer; peer != "" && peer != n.peer {
		return "does not have the pod's volume"
	}
	if !c.Volumes.AllowsNode(n.Labels) {
		return "is not in the allowedTopologies of the StorageClass of the pod's PVC"
	}
	for _, spread := range c.Spec.TopologySpreadConstraints {
		if isHardSpread(spread) && !hasLabel(n, spread.TopologyKey) {
			return fmt.Sprintf("lacks the label %s of the pod's topology spread constraint", spread.TopologyKey)
		}
	}
	return p.affinityConflict(c, n)
}

// peerConflict is conflict for a peer. It returns "" if the pod may fit one of the peer's nodes, or if the peer has
// none.
func (p *pass) peerConflict(c *candidatePod, peer string) (why string) {
	for _, i := range p.snapshot.peers[peer] {
		if why = p.conflict(c, &p.snapshot.nodes[i]); why == "" {
			break
		}
	}
	return why
}

// conflictsEverywhere explains why a pod can run in no peer of its burst policy regardless of capacity, or returns "".
func (p *pass) conflictsEverywhere(c *candidatePod) string {
	if len(c.Spec.ResourceClaims) > 0 {
		return "virtual nodes have no devices for its resource claims"
	}
	var conflicts []string
	for _, peer := range c.policy.Peers {
		why := p.peerConflict(c, peer.Name)
		if why == "" {
			return ""
		}
		conflicts = append(conflicts, peer.Name+" "+why)
	}
	return joinRefusals(conflicts[:min(len(conflicts), maxPeersInMessage)], len(conflicts))
}

// decideConstrained decides for a gated pod whose PVCs or affinity restrict where it runs, and reports whether they do.
func (p *pass) decideConstrained(c *candidatePod) bool {
	switch v := c.Volumes; {
	case c.PeersOnly && v.ExcludesPeers():
		p.waitForVolume(c)
	case c.KeptAtHome != "":
		p.admit(c, ReasonKeptAtHome, c.KeptAtHome)
	case v.Constraint == volumes.Unknown:
		p.decide(c, Wait, "", ReasonWaitingForPVC, v.String())
	case v.Constraint == volumes.CloneInPeer || v.Peer != "" && c.policy != nil:
		p.pinToPeer(c, v.Message)
	case c.Steered && !c.PeersOnly && podaffinity.NeedsBinding(c.Pod.Pod) && p.partners(c).onlyInPeers():
		p.pinToPeer(c, "the pods that its required affinity selects are in a peer")
	default:
		return false
	}
	return true
}

func (p *pass) waitForVolume(c *candidatePod) {
	p.decide(c, Wait, "", ReasonPVCCannotFollow, "its OffloadPolicy has when: Always, but "+c.Volumes.String())
}

// pinToPeer restricts a gated pod that must not run at home to a peer, or leaves it gated until one can take it.
func (p *pass) pinToPeer(c *candidatePod, why string) {
	if c.policy != nil {
		p.send(c, ReasonRequiresPeer, why)
		return
	}
	n := p.virtualNodeFor(c, func(*node) bool { return true })
	if n == nil {
		p.decide(c, Wait, "", ReasonNoPeerHasRoom, why+". That peer has no capacity, is not Ready, or is not allowed for this pod")
		return
	}
	c.location, c.peer = sentToPeer, n.peer
	p.decide(c, Admit, n.peer, ReasonRequiresPeer, why+". Sent to "+n.peer)
}

// reportVolumes explains a pod that may run in peers only and is not scheduled, if one of its PVCs can be the cause.
func (p *pass) reportVolumes(c *candidatePod) {
	v := c.Volumes
	elsewhere := v.Peer != "" && p.snapshot.eligibleNodes(c.shape.podClass, v.Peer).why != ""
	if !v.HomeOnly() && !elsewhere {
		return
	}
	switch due := c.CreationTimestamp.Add(unscheduledGrace); {
	case p.in.Now.Before(due):
		p.requeueAt(due)
	case elsewhere:
		p.decide(c, Wait, "", ReasonPVCCannotFollow,
			fmt.Sprintf("%s, which %s", v.Message, p.snapshot.eligibleNodes(c.shape.podClass, v.Peer).why))
	default:
		p.waitForVolume(c)
	}
}

// virtualNodeFor reserves capacity on the first virtual node that fits a pod and passes accept. It returns nil if there
// is none.
func (p *pass) virtualNodeFor(c *candidatePod, accept func(*node) bool) *node {
	noSchedule := func(t *corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule }
	for _, peer := range slices.Sorted(maps.Keys(p.snapshot.peers)) {
		for _, i := range p.snapshot.eligibleNodes(c.shape.podClass, peer).nodes {
			n := &p.snapshot.nodes[i]
			_, untolerated := schedulingcorev1.FindMatchingUntoleratedTaint(logr.Discard(), n.Spec.Taints,
				c.Spec.Tolerations, noSchedule, true)
			if untolerated || c.reserved != n && p.capacity.free[i].firstInsufficient(c.shape.requests) >= 0 ||
				p.conflict(c, n) != "" || !accept(n) {
				continue
			}
			if c.reserved != n {
				p.capacity.reserve(i, c.shape.requests)
			}
			return n
		}
	}
	return nil
}

// isBindable reports whether the scheduler has given up on a pod that Spillway may have to bind. It excludes pods that
// need scheduler features that bind does not reproduce.
func (c *candidatePod) isBindable() bool {
	if !c.Steered || c.Spec.NodeName != "" || c.unschedulableCondition() == nil || c.Status.NominatedNodeName != "" ||
		len(c.Spec.SchedulingGates) > 0 {
		return false
	}
	return podaffinity.NeedsBinding(c.Pod.Pod) && c.KeptAtHome == "" && !c.Volumes.HomeOnly() && c.Volumes.Constraint != volumes.Unknown &&
		len(c.Spec.ResourceClaims) == 0 && c.Spec.SchedulingGroup == nil &&
		!slices.ContainsFunc(c.Spec.TopologySpreadConstraints, isHardSpread)
}

// bind decides to bind a pod to the virtual node of a peer that satisfies its required affinity, and reports whether it
// did.
func (p *pass) bind(c *candidatePod) bool {
	if !c.isBindable() {
		return false
	}
	n := p.virtualNodeFor(c, func(n *node) bool {
		provisionedElsewhere := func(pvc *corev1.PersistentVolumeClaim) bool {
			return cmp.Or(pvc.Annotations[volumes.AnnotationSelectedNode], n.Name) != n.Name
		}
		return !hasAffinityLabels(c.Pod.Pod, n) && !slices.ContainsFunc(c.Volumes.Unbound, provisionedElsewhere) &&
			!p.violatesAntiAffinity(c, n)
	})
	if n == nil {
		return false
	}
	c.node = n
	p.out.Decisions = append(p.out.Decisions, Decision{
		Pod: c.Pod.Pod, Action: Bind, Peer: n.peer, Node: n.Name, Unbound: c.Volumes.Unbound, Reason: ReasonPodAffinity,
		Message: fmt.Sprintf("bound to %s: no node at home fits, and its required pod affinity can be satisfied in %s", n.Name, n.peer),
	})
	return true
}
