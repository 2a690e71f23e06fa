package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/internal/rules/fit"
)

// batch is a pod, or the pods of a group, that must go to one place together. The policy of the first pod chooses it.
type batch struct {
	pods   []*candidatePod
	total  vector
	shares []share // the parts of total that count against each policy's limits
	only   *node   // if set, no other place is considered
	// stranded is true for a single pod that would otherwise stay pending, so that it may take a last choice.
	stranded bool
}

type share struct {
	policy   *policyState
	requests vector
}

// newBatch returns a batch of pods that all have a burst policy.
func newBatch(pods ...*candidatePod) *batch {
	b := &batch{pods: pods, total: make(vector, len(pods[0].shape.requests))}
	for _, c := range pods {
		b.total.add(c.shape.requests, 1)
		i := slices.IndexFunc(b.shares, func(s share) bool { return s.policy == c.policy })
		if i < 0 {
			i = len(b.shares)
			b.shares = append(b.shares, share{c.policy, make(vector, len(b.total))})
		}
		b.shares[i].requests.add(c.shape.requests, 1)
	}

	return b
}

// allowed returns the places that may run a batch regardless of capacity, in the policy's order.
func (p *pass) allowed(b *batch) []*place {
	places := b.pods[0].policy.places
	out := make([]*place, 0, len(places))
	for _, o := range places {
		if (b.only == nil || b.only == o.node) && p.exclusion(b, o.node) == "" {
			out = append(out, o)
		}
	}
	return out
}

// exclusion explains why a virtual node cannot run a batch regardless of capacity, or returns "".
func (p *pass) exclusion(b *batch, n *node) string {
	for _, s := range b.shares[1:] {
		if s.policy.byNode[n] == nil {
			return "is not allowed by policy " + s.policy.key()
		}
	}

	for _, c := range b.pods {
		if why := p.snapshot.ineligibleReason(c.shape.podClass, n); why != "" {
			return why
		}
		if c.constrained {
			if why := p.conflict(c, n); why != "" {
				return why
			}
		}
	}

	return ""
}

// options returns the places that accept a batch now, in the policy's order.
func (p *pass) options(b *batch) []*place {
	return p.optionsWhere(b, func(n *node) bool {
		return p.capacity.free[n.index].firstInsufficient(b.total) < 0 && n.hosts.fitsAll(b.pods)
	})
}

// optionsWhere is options with another test for capacity.
func (p *pass) optionsWhere(b *batch, hasCapacity func(*node) bool) []*place {
	allowed := p.allowed(b)
	tried := b.pods[0].triedAmong(allowed)
	return slices.DeleteFunc(allowed, func(o *place) bool {
		if !hasCapacity(o.node) || tried(o.node) || o.node.isHeldFrom(b.pods[0]) {
			return true
		}
		unit, _ := b.overLimit(o.node)
		return unit >= 0
	})
}

// lastChoices returns the places for a stranded pod that has no options, and what they have in common: an exhausted pool
// may get a node after all, and otherwise the pod can preempt others.
func (p *pass) lastChoices(b *batch) (_ []*place, why string) {
	c := b.pods[0]
	fitsOneNode := func(n *node) bool { return n.largest.firstInsufficient(c.shape.requests) < 0 }
	exhausted := p.optionsWhere(b, func(n *node) bool {
		return n.isExhausted() && fitsOneNode(n) && p.capacity.free[n.index].firstInsufficient(b.total) < 0
	})
	if len(exhausted) > 0 {
		return exhausted, "which is exhausted, but may still add a node"
	}
	return p.optionsWhere(b, func(n *node) bool { return fitsOneNode(n) && p.fitsByPreemption(c, n) }),
		"where it can preempt pods with a lower priority"
}

// overLimit returns the first resource of which a batch would exceed a policy's limit for a node's peer, or -1.
func (b *batch) overLimit(n *node) (unit int, limit int64) {
	counted := b.pods[0].countsIn(n.peer)
	for _, s := range b.shares {
		o := s.policy.byNode[n]
		if unit := firstOverLimit(o.usage, s.requests, o.limits, counted); unit >= 0 {
			return unit, o.limits[unit]
		}
	}
	return -1, 0
}

// triedAmong returns a function that reports whether a place must be skipped. A place is not retried until all others
// were tried, and never twice in a row, because the pod already tolerates it.
func (c *candidatePod) triedAmong(places []*place) func(*node) bool {
	if c.location != sentToPeer {
		return func(*node) bool { return false }
	}

	times := func(n *node) (count int) {
		for _, a := range c.attempts {
			if a.allows(n) {
				count++
			}
		}
		return count
	}

	fewest := math.MaxInt
	for _, o := range places {
		fewest = min(fewest, times(o.node))
	}
	return func(n *node) bool { return times(n) > fewest || c.isSentTo(n) }
}

// explainRefusals explains why no place accepts a batch. It lists the places that match the pods first, because of many
// pools these are the ones that the user can do something about.
func (p *pass) explainRefusals(b *batch) string {
	c := b.pods[0]
	r := c.policy
	allowed := p.allowed(b)
	if len(r.Peers) == 0 && r.Excluded == "" {
		return "This cluster borrows from no peer that the policy allows"
	}
	if slices.ContainsFunc(b.pods, (*candidatePod).hasClaims) {
		return "No peer accepts it: " + claimsRefusal
	}

	var refusals []string
	tried := c.triedAmong(allowed)
	for _, o := range allowed[:min(len(allowed), maxPlacesInMessage)] {
		switch unit, limit := b.overLimit(o.node); {
		case tried(o.node):
			refusals = append(refusals, o.node.place+" was tried")
		case unit >= 0:
			refusals = append(refusals, o.node.peer+" is at the policy's limit of "+p.snapshot.resources.format(unit, limit))
		default:
			refusals = append(refusals, p.insufficientReason(o.node, b))
		}
	}

	excluded := p.exclusions(b)
	message := joinRefusals(append(refusals, excluded...), len(allowed)+len(excluded))
	if r.Excluded != "" {
		message = strings.TrimPrefix(message+"; "+r.Excluded, "; ")
	}

	message = "No peer accepts it: " + cmp.Or(message, "the policy does not allow that place")
	if n := len(c.attempts); n > 0 && c.location == sentToPeer {
		message = fmt.Sprintf("It was sent to %s, but is not scheduled there yet. %s", c.attempts[n-1].placeName(), message)
	}
	return message + spreadAdvice(c)
}

// exclusions explains, for each place of the policy that cannot run a batch regardless of capacity, why not. Places
// that the pods do not select come last.
func (p *pass) exclusions(b *batch) (out []string) {
	c := b.pods[0]
	var unselected []string
	for _, o := range c.policy.places {
		switch why := p.exclusion(b, o.node); {
		case why == "" || (b.only != nil && b.only != o.node):
		case c.shape.requirements.Check(o.node.Node).Cause == fit.Selector:
			unselected = append(unselected, o.node.place+" "+why)
		default:
			out = append(out, o.node.place+" "+why)
		}
	}

	if b.only == nil {
		out = append(out, c.policy.missing...)
	}
	return append(out, unselected...)
}
