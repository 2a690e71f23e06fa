package placement

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Reasons of decisions, which are also the reasons of their Events.
const (
	ReasonNoThreshold     = "NoThreshold"     // Admit: the pod has no policy with a threshold
	ReasonWithinThreshold = "WithinThreshold" // Admit: the pod fits within the threshold
	ReasonOverThreshold   = "OverThreshold"   // Overflow: the pod would exceed the threshold
	ReasonNoRoomAtHome    = "NoRoomAtHome"    // Overflow: the pod is or would be unschedulable at home
	ReasonNoPeerHasRoom   = "NoPeerHasRoom"   // Wait, Admit: no peer accepts the pod now
	ReasonKeptAtHome      = "KeptAtHome"      // Wait, Admit: the pod needs a Secret, ConfigMap or PVC that cannot leave
	ReasonPVCCannotFollow = "PVCCannotFollow" // Wait: the pod must run in a peer, where a PVC cannot be used
	ReasonWaitingForPVC   = "WaitingForPVC"   // Wait: it is not known yet where a PVC can be used
	ReasonRequiresPeer    = "RequiresPeer"    // Overflow, Admit: the pod's volume or affinity group is in a peer
	ReasonPodAffinity     = "PodAffinity"     // Bind: a peer satisfies the required pod affinity
	ReasonRoomAtHome      = "RoomAtHome"      // ComeHome, Admit: home has capacity
	ReasonNotReadyAway    = "NotReadyAway"    // ComeHome: the pod is stuck in its peer and fits elsewhere
	ReasonWithGroup       = "WithGroup"       // Overflow, Admit: the pod follows the other pods of its group
	ReasonWaitingForGroup = "WaitingForGroup" // Wait: the pod's group is incomplete, or has no capacity where it is
	ReasonNoNodeInPeer    = "NoNodeInPeer"    // TakeBack: the pod's twin is unschedulable, was refused or cannot start
	ReasonPreempted       = "Preempted"       // Preempt: a pod with a higher priority gets no node in the same pool
	ReasonRepatriated     = "Repatriated"     // ComeHome: a user requested it

	ReasonWaitingForTransfer = "WaitingForTransfer" // Wait: a VolumeTransfer is switching the volume of a PVC
	ReasonFollowsVolume      = "FollowsVolume"      // Follow, Replace: a VolumeTransfer has moved the pod's volume
)

// maxBackoffDoublings caps the exponential backoff between attempts to overflow, and between attempts to come home.
const maxBackoffDoublings = 6

// schedulerBackoff is the longest that the scheduler waits by default before it retries a pod.
const schedulerBackoff = 10 * time.Second

// schedulerTimeout is how long a pod that has capacity in a peer may wait for the scheduler before it gets a warning.
// In a large wave, pods spend much longer than schedulerBackoff in the scheduler's queue.
const schedulerTimeout = time.Minute

// maxSchedulerMessageLength limits the quoted part of the scheduler's message, in bytes.
const maxSchedulerMessageLength = 300

// place decides for a pod that has not started.
func (p *pass) place(c *candidatePod) {
	if c.Follows && !c.isTerminating() {
		p.follow(c)
		return
	}
	if c.isTerminating() || p.bind(c) || c.Migrating {
		return
	}

	switch {
	case c.location == gated && c.group != nil && c.policy != nil:
		p.decideGroup(c.group)
	case c.location == gated:
		p.decideGated(c)
	case (c.location == unscheduled || c.location == sentToPeer) && c.policy != nil && c.usesDefaultScheduler() &&
		len(c.Spec.SchedulingGates) == 0:
		p.overflow(c)
	case (c.location == unscheduled || c.location == sentToPeer) && (c.PeersOnly || (c.Steered && c.policy == nil)):
		if !c.PeersOnly || !p.reportVolumes(c) {
			p.reportMisfit(c)
		}
	}
}

// usesDefaultScheduler reports whether the default scheduler handles the pod. Other schedulers may report failures and
// treat tolerations differently.
func (c *candidatePod) usesDefaultScheduler() bool {
	return c.Spec.SchedulerName == "" || c.Spec.SchedulerName == corev1.DefaultSchedulerName
}

// decideGated admits a gated pod at home, sends it to a peer, or leaves it gated.
func (p *pass) decideGated(c *candidatePod) {
	r := c.policy
	if p.decideConstrained(c) {
		return
	}
	if r == nil && c.Steered {
		p.admit(c, ReasonNoThreshold, "the scheduler chooses among the nodes that its policy allows")
		return
	}
	if r != nil && r.threshold == nil && r.prefersPeers() {
		p.decideBeforeAutoscaler(c)
		return
	}

	if r == nil || r.threshold == nil {
		p.admit(c, ReasonNoThreshold, "no policy with a threshold applies: stays at home")
		return
	}

	unit := firstOverLimit(r.homeUsage, c.shape.requests, r.threshold, false)
	if unit < 0 && r.prefersPeers() {
		p.decideBeforeAutoscaler(c)
		return
	}
	if unit < 0 {
		p.admit(c, ReasonWithinThreshold, fmt.Sprintf("stays at home, within the threshold of policy %s", r.key()))
		return
	}

	why := fmt.Sprintf("policy %s has %s at home, and its threshold is %s",
		r.key(), p.snapshot.resources.format(unit, r.homeUsage[unit]), p.snapshot.resources.format(unit, r.threshold[unit]))
	if conflicts := p.conflictsEverywhere(newBatch(c)); conflicts != "" {
		p.admit(c, ReasonNoPeerHasRoom, why+", but no peer can run it: "+conflicts)
		return
	}

	b := newBatch(c)
	b.stranded = true
	p.send(b, ReasonOverThreshold, why)
}

func (p *pass) admit(c *candidatePod, reason, message string) {
	c.location = unscheduled
	c.peer = ""
	if c.policy != nil {
		c.policy.homeUsage.add(c.shape.requests, 1)
	}
	if p.projected != nil {
		p.projected.reserveAtHome(c.shape)
	}
	p.decide(c, Admit, nil, reason, message)
}

// overflow sends a pod to a peer once it has been unschedulable for long enough.
func (p *pass) overflow(c *candidatePod) {
	cond := c.unschedulableCondition()
	if cond == nil || c.Volumes.Constraint == volumes.Unknown {
		return
	}
	if due := p.overflowDue(c, cond); p.in.Now.Before(due) {
		p.requeueAt(due)
		return
	}
	if c.group != nil {
		p.holdGroup([]*candidatePod{c}, ReasonWaitingForGroup, "it is unschedulable, and does not leave its group "+c.Group+
			": free capacity where the group is, or delete all of its pods")
		return
	}

	if c.KeptAtHome != "" {
		c.policy.recordWait(fmt.Sprintf("Pod %s does not overflow: %s", c.Name, c.KeptAtHome))
		p.decide(c, Wait, nil, ReasonKeptAtHome, "no capacity at home, and "+c.KeptAtHome)
		return
	}

	b := newBatch(c)
	detail := trimSchedulerMessage(cond.Message)
	b.stranded = true
	n, message := p.choose(b)
	if n == nil && c.reserved != nil && len(c.attempts) > 0 {
		if due := c.attempts[len(c.attempts)-1].At.Add(schedulerTimeout); p.in.Now.Before(due) {
			p.requeueAt(due)
			return
		}
	}

	if n == nil { // without the elapsed time, because each new message is a new Event
		p.refuse(b, "unschedulable at home: "+detail, message)
		return
	}

	p.sendTo(b, n, ReasonNoRoomAtHome, fmt.Sprintf("unschedulable at home for %s: %s. %s",
		p.in.Now.Sub(cond.LastTransitionTime.Time).Round(time.Second), detail, message))
}

// overflowDue returns when an unschedulable pod is sent to its next place.
func (p *pass) overflowDue(c *candidatePod, cond *corev1.PodCondition) time.Time {
	since := cond.LastTransitionTime.Time
	due := since.Add(c.policy.after)
	if n := len(c.attempts); n > 0 {
		if last := c.attempts[n-1].At; last.After(since) {
			since = last
		}

		// Back off after each round in which every place was tried.
		due = since.Add(c.policy.after << min(n/max(1, len(c.policy.places)), maxBackoffDoublings))
		if c.Status.NominatedNodeName != "" { // its victims are terminating
			due = later(due, c.attempts[n-1].At.Add(preemptionTimeout))
		}
		if c.reserved != nil { // with a short after, the pod would tolerate all places before the scheduler has tried one
			due = later(due, c.attempts[n-1].At.Add(schedulerBackoff))
		}
	} else if c.policy.Burst.ClusterAutoscaler == v1alpha1.AutoscalerFirst && !c.ScaleUpRefused {
		due = later(due, since.Add(c.policy.autoscalerWait))
	} else if p.in.Now.Before(due) && p.skipsWait(c) {
		return time.Time{}
	}

	return due
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// trimSchedulerMessage returns the part of the scheduler's message that explains why no node fits.
func trimSchedulerMessage(message string) string {
	message, _, _ = strings.Cut(message, " preemption:")
	message = strings.TrimRight(message, ". ,")
	if len(message) > maxSchedulerMessageLength {
		message = strings.ToValidUTF8(message[:maxSchedulerMessageLength], "") + "…"
	}
	if message == "" {
		return "the scheduler found no node"
	}
	return message
}

// send sends a batch to the place that its policy chooses, or records that it waits.
func (p *pass) send(b *batch, reason, why string) {
	if n, message := p.choose(b); n == nil {
		p.refuse(b, why, message)
	} else {
		p.sendTo(b, n, reason, why+". "+message)
	}
}

// refuse records that a batch waits, because no place accepts it.
func (p *pass) refuse(b *batch, why, refusals string) {
	for _, c := range b.pods {
		c.policy.recordWait(refusals)
		c.policy.state.Stalled++
		p.decide(c, Wait, nil, ReasonNoPeerHasRoom, why+". "+refusals)
	}
}

func (p *pass) sendTo(b *batch, n *node, reason, message string) {
	for _, c := range b.pods {
		restrict := c.location == gated && (c.group != nil || reason == ReasonOverThreshold || reason == ReasonRequiresPeer)
		p.reserve(n, c.shape)
		c.policy.accountSent(c, n.peer)
		p.decide(c, Overflow, n, reason, message).Restrict = restrict
	}
}

// accountSent moves a pod to a peer in the policy's counts and usage.
func (r *policyState) accountSent(c *candidatePod, peer string) {
	if !c.countsIn(peer) {
		r.chargePeer(peer, c.shape.requests, 1)
	}

	switch c.location {
	case sentToPeer:
		r.state.Peers[c.peer]--
		if r.state.Peers[c.peer] == 0 {
			delete(r.state.Peers, c.peer)
		}
	case unscheduled:
		r.homeUsage.add(c.shape.requests, -1)
		r.state.Pending--
	case gated:
		r.state.Pending--
	}

	r.state.Peers[peer]++
	c.location = sentToPeer
	c.peer = peer
}
