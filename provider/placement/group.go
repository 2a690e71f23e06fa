package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
)

// podGroup is the pods that must run in one place, without terminating ones.
type podGroup struct {
	members []*candidatePod // sorted by compareCandidates
	size    int             // how many pods make it complete
	unknown bool            // the size is not known yet
	decided bool            // this pass has decided for the gated members
}

// collectGroups links each pod to its group.
func (p *pass) collectGroups() {
	groups := map[[2]string]*podGroup{}
	for _, c := range p.pods {
		if c.Group == "" || c.isTerminating() || c.Migrating {
			continue
		}

		key := [2]string{c.Namespace, c.Group}
		if groups[key] == nil {
			groups[key] = &podGroup{}
		}

		g := groups[key]
		c.group = g
		g.members = append(g.members, c)
		g.size = max(g.size, c.GroupSize)
		if c.GroupSize < 0 {
			g.unknown = true
		}
	}
}

// decideGroup decides for all gated members of a group at once.
func (p *pass) decideGroup(g *podGroup) {
	if g.decided {
		return
	}

	g.decided = true
	waiting := slices.DeleteFunc(slices.Clone(g.members), func(c *candidatePod) bool { return c.location != gated || c.policy == nil })
	name := "its group " + waiting[0].Group
	if i := slices.IndexFunc(waiting, func(c *candidatePod) bool { return c.Volumes.Constraint == volumes.Unknown }); i >= 0 {
		p.holdGroup(waiting, ReasonWaitingForPVC, waiting[i].Volumes.String())
		return
	}

	switch lead := g.lead(); {
	case slices.ContainsFunc(g.members, (*candidatePod).isTakenBack):
		p.awaitGroup(waiting, name+" is being taken back from a peer")
	case lead != nil:
		p.followGroup(waiting, lead, name)
	case g.unknown:
		p.awaitGroup(waiting, "the size of "+name+" is unknown: create its PodGroup or Job, or set burst.together.minCount")
	case len(g.members) < g.size:
		p.awaitGroup(waiting, fmt.Sprintf("%s has %d of %d pods: it is placed when all exist", name, len(g.members), g.size))
	default:
		p.placeGroup(newBatch(largestFirst(waiting)...), name)
	}
}

// lead returns a member whose place is decided, preferably a bound one, or nil.
func (g *podGroup) lead() (lead *candidatePod) {
	for _, c := range g.members {
		switch c.location {
		case atHome, atPeer:
			return c
		case sentToPeer, unscheduled:
			lead = cmp.Or(lead, c)
		}
	}
	return lead
}

// largestFirst sorts pods so that small ones do not take the only nodes that fit the large ones.
func largestFirst(pods []*candidatePod) []*candidatePod {
	slices.SortStableFunc(pods, func(a, b *candidatePod) int { return slices.Compare(b.shape.requests, a.shape.requests) })
	return pods
}

// placeGroup admits a complete group at home, sends it to one place, or leaves it gated.
func (p *pass) placeGroup(b *batch, name string) {
	reason, why := p.whyNotAtHome(b, name)
	if reason == "" {
		p.admitAll(b.pods, ReasonRoomAtHome, "there is capacity at home for "+name)
		return
	}

	// At the gate, such a group would never be seen by an autoscaler, and never preempt.
	if i := slices.IndexFunc(b.pods, func(c *candidatePod) bool { return c.KeptAtHome != "" }); i >= 0 {
		p.admitAll(b.pods, ReasonKeptAtHome, b.pods[i].KeptAtHome)
		return
	}
	if conflicts := p.conflictsEverywhere(b); conflicts != "" && reason != ReasonRequiresPeer {
		p.admitAll(b.pods, ReasonNoPeerHasRoom, why+", but no peer can run it: "+conflicts)
		return
	}
	if reason == ReasonNoRoomAtHome && !slices.ContainsFunc(b.pods[0].policy.places, func(o *place) bool { return p.suits(b, o.node) }) {
		p.admitAll(b.pods, ReasonNoPeerHasRoom, why+", and no peer has the node labels and resources that it needs")
		return
	}
	p.send(b, reason, why)
}

// suits reports whether a virtual node has the labels and the kinds of resources that a batch needs, so that waiting for
// it can succeed.
func (p *pass) suits(b *batch, n *node) bool {
	for i, name := range p.snapshot.resources[:p.snapshot.numRegular()] {
		if _, offered := n.Status.Allocatable[name]; !offered && b.total[i] > 0 {
			return false
		}
	}
	return !slices.ContainsFunc(b.pods, func(c *candidatePod) bool { return c.shape.requirements.Check(n.Node).Cause == fit.Selector })
}

// whyNotAtHome returns why the pods of a group cannot all stay at home, or empty strings.
func (p *pass) whyNotAtHome(b *batch, name string) (reason, why string) {
	for _, c := range b.pods {
		if c.Volumes.Peer != "" {
			return ReasonRequiresPeer, c.Volumes.Message
		}
	}

	for _, s := range b.shares {
		if unit := s.overThreshold(); unit >= 0 {
			return ReasonOverThreshold, fmt.Sprintf("%s would exceed the threshold of %s of policy %s", name,
				p.snapshot.resources.format(unit, s.policy.threshold[unit]), s.policy.key())
		}
	}

	if !p.projectedCapacity().fitAllAtHome(b.pods) {
		return ReasonNoRoomAtHome, fmt.Sprintf("home has no capacity for the %s of %s", formatPodCount(len(b.pods)), name)
	}
	return "", ""
}

// overThreshold returns the first resource of which the share would exceed its policy's threshold, or -1.
func (s share) overThreshold() int {
	return firstOverLimit(s.policy.homeUsage, s.requests, s.policy.threshold, false)
}

// followGroup sends later members to the place of lead, each as soon as it fits.
func (p *pass) followGroup(pods []*candidatePod, lead *candidatePod, name string) {
	if lead.peer == Home {
		p.admitAll(pods, ReasonWithGroup, name+" is at home")
		return
	}

	to := lead.node
	if i := slices.IndexFunc(p.snapshot.peers[lead.peer], lead.isSentTo); to == nil && i >= 0 {
		to = p.snapshot.peers[lead.peer][i]
	}
	if to == nil {
		p.holdGroup(pods, ReasonNoPeerHasRoom, name+" was sent to "+lead.peer+", whose virtual node is gone: delete the group's pods")
		return
	}

	for _, c := range pods {
		if c.KeptAtHome != "" {
			p.holdGroup([]*candidatePod{c}, ReasonKeptAtHome, name+" is in "+to.place+", but "+c.KeptAtHome)
			continue
		}
		b := newBatch(c)
		b.only = to
		p.send(b, ReasonWithGroup, name+" is in "+to.place)
	}
}

func (p *pass) admitAll(pods []*candidatePod, reason, message string) {
	for _, c := range pods {
		p.admit(c, reason, message)
	}
}

// awaitGroup leaves pods gated. Groups are usually complete within moments, so it reports that only after a while.
func (p *pass) awaitGroup(pods []*candidatePod, message string) {
	for _, c := range pods {
		if due := c.CreationTimestamp.Add(unscheduledGrace); p.in.Now.Before(due) {
			p.requeueAt(due)
		} else {
			p.holdGroup([]*candidatePod{c}, ReasonWaitingForGroup, message)
		}
	}
}

func (p *pass) holdGroup(pods []*candidatePod, reason, message string) {
	for _, c := range pods {
		c.policy.recordWait(fmt.Sprintf("Pod %s waits: %s", c.Name, message))
		p.decide(c, Wait, nil, reason, message)
	}
}
