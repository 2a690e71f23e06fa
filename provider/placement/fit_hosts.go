package placement

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// hosts tracks the free resources of the provider's nodes behind one virtual node.
type hosts struct {
	groups     []hostGroup
	newNode    vector            // nil unless the pool can grow
	searchFrom map[*podShape]int // groups only shrink or are appended, so one that was too small need not be checked again
}

// hostGroup is a number of nodes with the same free resources. free is replaced, never modified.
type hostGroup struct {
	count int32
	free  vector
}

// describePool sets the fields of a virtual node that derive from its capacity by node.
func (b *nodeSnapshot) describePool(n *node) {
	n.largest = n.allocatable
	if n.info == nil {
		return
	}

	n.largest = b.hostVector(n.info.LargestNode, nil)
	n.hosts = &hosts{searchFrom: map[*podShape]int{}}
	for _, free := range n.info.FreeNodes {
		if free.Count > 0 {
			n.hosts.groups = append(n.hosts.groups, hostGroup{free.Count, b.hostVector(free.Free, n.info.LargestNode)})
		}
	}

	if n.info.CanGrow() {
		n.hosts.newNode = b.hostVector(n.info.Grows.NodeSize, nil)
	}

	for i, s := range b.exclusive {
		if s.antiAffinity {
			n.allocatable[b.numRegular()+i] = fit.Hosts(n.Node, n.info)
		}
	}
}

// hostVector converts the resources of one of the provider's nodes. One that is not listed is limited only by the pool's
// sum, unless it is an extended resource that other nodes have.
func (b *nodeSnapshot) hostVector(list, others corev1.ResourceList) vector {
	v := b.resources.toVector(list)
	for i, name := range b.resources {
		_, listed := list[name]
		_, elsewhere := others[name]
		if i >= b.numRegular() {
			v[i] = 1
		} else if !listed && (!elsewhere || !strings.Contains(string(name), "/")) {
			v[i] = math.MaxInt64
		}
	}

	return v
}

// find returns the index of the first group that fits a shape, or -1.
func (h *hosts) find(s *podShape) int {
	k := h.searchFrom[s]
	for k < len(h.groups) && h.groups[k].free.firstInsufficient(s.requests) >= 0 {
		k++
	}
	h.searchFrom[s] = k
	if k == len(h.groups) {
		return -1
	}
	return k
}

// fits reports whether an existing or a new node fits a shape. Without hosts, the sum decides alone.
func (h *hosts) fits(s *podShape) bool {
	return h == nil || (h.newNode != nil && h.newNode.firstInsufficient(s.requests) < 0) || h.find(s) >= 0
}

// hasExistingNode reports whether a shape is known to need no new node behind a virtual node that has capacity for it.
func (n *node) hasExistingNode(s *podShape) bool { return n.hosts == nil || n.hosts.find(s) >= 0 }

// reserve takes a shape from an existing node, if one fits. New nodes are not tracked: only the sum limits them.
func (h *hosts) reserve(s *podShape) {
	if h == nil {
		return
	}

	k := h.find(s)
	if k < 0 {
		return
	}

	left := slices.Clone(h.groups[k].free)
	left.add(s.requests, -1)
	if h.groups[k].count == 1 {
		h.groups[k].free = left
		return
	}

	h.groups[k].count--
	h.groups = append(h.groups, hostGroup{1, left})
}

// fitsAll reports whether the nodes fit all pods together.
func (h *hosts) fitsAll(pods []*candidatePod) bool {
	if h == nil || len(pods) == 1 {
		return h.fits(pods[0].shape)
	}

	trial := &hosts{groups: slices.Clone(h.groups), newNode: h.newNode, searchFrom: maps.Clone(h.searchFrom)}
	for _, c := range pods {
		if !trial.fits(c.shape) {
			return false
		}
		trial.reserve(c.shape)
	}
	return true
}

// fits reports whether a virtual node has capacity for a shape, in sum and on one of the provider's nodes.
func (p *pass) fits(n *node, s *podShape) bool {
	return p.capacity.free[n.index].firstInsufficient(s.requests) < 0 && n.hosts.fits(s)
}

// reserve takes a shape from the capacity of a virtual node.
func (p *pass) reserve(n *node, s *podShape) {
	p.capacity.reserve(n.index, s.requests)
	n.hosts.reserve(s)
}

// reserveUnreported takes the bound pods that freeNodes does not account for yet from the provider's nodes. The provider
// tells only their number, so these are the pods that are least likely to have a node.
func (p *pass) reserveUnreported() {
	bound := map[*node][]*candidatePod{}
	for _, c := range p.pods {
		if c.location == atPeer && c.node.hosts != nil && !pinnedToNode(c.Pod.Pod) {
			bound[c.node] = append(bound[c.node], c)
		}
	}

	for n, pods := range bound {
		excess := len(pods) - max(0, int(n.info.ScheduledPods))
		if excess <= 0 {
			continue
		}

		slices.SortStableFunc(pods, func(a, b *candidatePod) int {
			return cmp.Or(cmp.Compare(a.progress(), b.progress()), b.CreationTimestamp.Compare(a.CreationTimestamp.Time))
		})
		for _, c := range pods[:excess] {
			n.hosts.reserve(c.shape)
		}
	}
}

// progress ranks a pod on a virtual node: its twin has no node, it may have one, or it has started.
func (c *candidatePod) progress() int {
	switch {
	case c.pendingTwin() != nil && c.pendingTwin().Reason != v1alpha1.ReasonTwinCannotStart:
		return 0
	case c.Status.StartTime == nil:
		return 1
	}
	return 2
}

// sizeGap explains why requests exceed the largest of the provider's nodes behind a virtual node, or returns "".
func (b *nodeSnapshot) sizeGap(n *node, requests vector) string {
	unit := n.largest.firstInsufficient(requests)
	if unit < 0 {
		return ""
	}
	needs := b.resources.format(unit, requests[unit])
	has := b.resources.quantity(unit, max(0, n.largest[unit]))
	if n.info == nil {
		return fmt.Sprintf("it needs %s, and %s offers %s", needs, n.place, has)
	}
	return fmt.Sprintf("it needs %s, and the largest node of %s has %s", needs, n.place, has)
}

// insufficientReason explains why a virtual node has no capacity for a batch.
func (p *pass) insufficientReason(n *node, b *batch) string {
	resources := p.snapshot.resources
	free := p.capacity.free[n.index]
	name := n.place
	if n.isHeldFrom(b.pods[0]) {
		return name + " keeps its capacity for a pod with a higher priority"
	}

	if n.info != nil {
		if n.isExhausted() {
			name += " is exhausted and"
		}
		for _, c := range b.pods {
			if gap := p.snapshot.sizeGap(n, c.shape.requests); gap != "" && !n.isExhausted() {
				return gap
			}
		}
	}

	switch unit := free.firstInsufficient(b.total); {
	case unit >= p.snapshot.numRegular():
		return name + " has no capacity for " + resources.format(unit, 1)
	case unit >= 0:
		return fmt.Sprintf("%s has no capacity for %s (%s free)", name, resources.format(unit, b.total[unit]),
			resources.format(unit, max(0, free[unit])))
	case len(b.pods) > 1:
		return fmt.Sprintf("%s has no nodes that fit all %d pods", name, len(b.pods))
	}

	return fmt.Sprintf("%s has no node with capacity for %s", name, resources.formatRequests(b.total))
}
