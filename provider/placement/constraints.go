package placement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	schedulingcorev1 "k8s.io/component-helpers/scheduling/corev1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/podaffinity"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// unscheduledGrace is how long a pod may be unscheduled before a PVC that does not always prevent scheduling is reported.
const unscheduledGrace = 10 * time.Second

func isHardSpread(c corev1.TopologySpreadConstraint) bool {
	return c.WhenUnsatisfiable == corev1.DoNotSchedule
}

// claimsRefusal is why no virtual node can run a pod with resource claims.
const claimsRefusal = "virtual nodes have no devices for its resource claims: request the DeviceClass's extended resource instead"

func (c *candidatePod) hasClaims() bool { return len(c.Spec.ResourceClaims) > 0 }

func (c *candidatePod) hasConstraints() bool {
	return c.Volumes.Peer != "" || len(c.Volumes.Topologies) > 0 || len(podaffinity.Required(c.Pod.Pod)) > 0 ||
		slices.ContainsFunc(c.Spec.TopologySpreadConstraints, isHardSpread) || c.hasClaims()
}

// isRefusedSomewhere reports whether a pod that may still be sent to a peer violates the terms of one.
func (p *pass) isRefusedSomewhere(c *candidatePod) bool {
	return c.policy != nil && !Ready(c.Pod.Pod) && slices.ContainsFunc(p.snapshot.restrictions, func(r v1alpha1.PodRestrictions) bool {
		return fit.CheckRestrictions(c.Pod.Pod, r).Cause != fit.None
	})
}

// conflict explains why a pod cannot run on a virtual node that its selectors and tolerations allow. It returns "" if
// no reason is known.
func (p *pass) conflict(c *candidatePod, n *node) string {
	if o := fit.CheckVirtual(c.Pod.Pod, c.Volumes, n.Node); o.Cause != fit.None {
		return o.Message
	}
	return p.affinityConflict(c, n)
}

// spreadAdvice returns a sentence that says what to do if a hard spread keeps a pod out of a place of its policy.
func spreadAdvice(c *candidatePod) string {
	for _, spread := range c.Spec.TopologySpreadConstraints {
		key := spread.TopologyKey
		switch {
		case !isHardSpread(spread) || !slices.ContainsFunc(c.policy.places, func(o *place) bool { return !hasLabel(o.node, key) }):
		case key == corev1.LabelTopologyZone || key == corev1.LabelTopologyRegion:
			return ". To let new pods overflow, set burst.zoneSpread: Prefer in the OffloadPolicy"
		default:
			return ". To let new pods overflow, set whenUnsatisfiable: ScheduleAnyway in the constraint on " + key
		}
	}

	return ""
}

// conflictsEverywhere explains why a batch can run in no place of its policy regardless of capacity, or returns "". A
// peer without a virtual node may still get one.
func (p *pass) conflictsEverywhere(b *batch) string {
	if slices.ContainsFunc(b.pods, (*candidatePod).hasClaims) {
		return claimsRefusal
	}

	r := b.pods[0].policy
	if len(r.missing) > 0 {
		return ""
	}

	var conflicts []string
	var advice string
	for _, o := range r.places {
		i := slices.IndexFunc(b.pods, func(c *candidatePod) bool { return c.constrained && p.conflict(c, o.node) != "" })
		if i < 0 {
			return ""
		}
		conflicts = append(conflicts, o.node.place+" "+p.conflict(b.pods[i], o.node))
		advice = spreadAdvice(b.pods[i])
	}

	return joinRefusals(conflicts, len(conflicts)) + advice
}

// decideConstrained decides for a gated pod whose PVCs or affinity restrict where it runs, and reports whether they do.
func (p *pass) decideConstrained(c *candidatePod) bool {
	switch v := c.Volumes; {
	case c.PeersOnly && v.ExcludesPeers():
		p.waitForVolume(c)
	case c.KeptAtHome != "":
		p.admit(c, ReasonKeptAtHome, c.KeptAtHome)
	case v.Constraint == volumes.Unknown:
		p.decide(c, Wait, nil, ReasonWaitingForPVC, v.String())
	case v.Constraint == volumes.CloneInPeer || (v.Peer != "" && c.policy != nil):
		p.pinToPeer(c, v.Message)
	case c.Steered && !c.PeersOnly && podaffinity.NeedsBinding(c.Pod.Pod) && p.partners(c).onlyInPeers():
		p.pinToPeer(c, "the pods that its required affinity selects are in a peer")
	default:
		return false
	}

	return true
}

func (p *pass) waitForVolume(c *candidatePod) {
	p.decide(c, Wait, nil, ReasonPVCCannotFollow, "its OffloadPolicy has when: Always, but "+c.Volumes.String())
}

// pinToPeer restricts a gated pod that must not run at home to a peer, or leaves it gated until one can take it.
func (p *pass) pinToPeer(c *candidatePod, why string) {
	if c.policy != nil {
		p.send(newBatch(c), ReasonRequiresPeer, why)
		return
	}

	n := p.virtualNodeFor(c, func(*node) bool { return true })
	if n == nil {
		p.decide(c, Wait, nil, ReasonNoPeerHasRoom, why+". That peer has no capacity, is not Ready, or is not allowed for this pod")
		return
	}

	c.location = sentToPeer
	c.peer = n.peer
	p.decide(c, Admit, n, ReasonRequiresPeer, why+". Sent to "+n.peer).Pool = "" // the scheduler chooses the pool
}

// reportVolumes explains a pod that may run in peers only and is not scheduled, and reports whether one of its PVCs can be
// the cause.
func (p *pass) reportVolumes(c *candidatePod) bool {
	v := c.Volumes
	ineligible := ""
	if v.Peer != "" {
		ineligible = p.snapshot.peerIneligibleReason(c.shape.podClass, v.Peer)
	}
	if !v.HomeOnly() && ineligible == "" {
		return false
	}

	switch due := c.CreationTimestamp.Add(unscheduledGrace); {
	case p.in.Now.Before(due):
		p.requeueAt(due)
	case ineligible != "":
		p.decide(c, Wait, nil, ReasonPVCCannotFollow, fmt.Sprintf("%s, which %s", v.Message, ineligible))
	default:
		p.waitForVolume(c)
	}

	return true
}

// reportMisfit explains an unschedulable pod without a burst policy that has resource claims, would be refused, or is too
// large. The scheduler reports the last two as a mismatch of the node affinity.
func (p *pass) reportMisfit(c *candidatePod) {
	if c.unschedulableCondition() == nil || c.KeptAtHome != "" {
		return
	}

	var gaps []string
	for _, n := range p.snapshot.virtual {
		if o := fit.CheckRestrictions(c.Pod.Pod, fit.RestrictionsOf(n.Node)); o.Cause != fit.None && !c.PeersOnly {
			gaps = append(gaps, o.Describe(n.place))
			continue
		}
		if p.snapshot.ineligibleReason(c.shape.podClass, n) != "" {
			continue
		}

		if c.hasClaims() {
			gaps = []string{claimsRefusal}
		} else if gap := p.snapshot.sizeGap(n, c.shape.requests); gap != "" {
			gaps = append(gaps, gap)
		} else if p.capacity.free[n.index].firstInsufficient(c.shape.requests) < 0 || c.reserved == n {
			return // the scheduler has not retried yet, or has another reason
		}
	}

	if len(gaps) > 0 {
		p.decide(c, Wait, nil, ReasonNoPeerHasRoom, "no peer accepts it: "+joinRefusals(gaps, len(gaps)))
	}
}

// virtualNodeFor reserves capacity on the first virtual node that fits a pod and passes accept. It returns nil if there
// is none.
func (p *pass) virtualNodeFor(c *candidatePod, accept func(*node) bool) *node {
	noSchedule := func(t *corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule }
	for _, n := range p.snapshot.virtual {
		if p.snapshot.ineligibleReason(c.shape.podClass, n) != "" || (c.reserved != n && !p.fits(n, c.shape)) {
			continue
		}

		_, untolerated := schedulingcorev1.FindMatchingUntoleratedTaint(logr.Discard(), n.Spec.Taints, c.Spec.Tolerations, noSchedule, true)
		if untolerated || p.conflict(c, n) != "" || !accept(n) {
			continue
		}
		if c.reserved != n {
			p.reserve(n, c.shape)
		}
		return n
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
		!c.hasClaims() && c.Spec.SchedulingGroup == nil &&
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
	d := p.decide(c, Bind, n, ReasonPodAffinity,
		fmt.Sprintf("bound to %s: no node at home fits, and its required pod affinity can be satisfied in %s", n.Name, n.place))
	d.Node = n.Name
	d.Unbound = c.Volumes.Unbound
	return true
}
