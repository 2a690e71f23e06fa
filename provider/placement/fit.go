package placement

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	nodeutil "k8s.io/component-helpers/node/util"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// nodeSnapshot indexes the nodes for one call of Decide. It stores resources as vectors instead of maps, and pods with
// equal requirements share a podShape.
type nodeSnapshot struct {
	resources    resourceIndex
	exclusive    []exclusiveResource // the last entries of resources
	nodes        []node              // sorted by name
	home         []int               // local nodes that accept pods
	joining      bool                // a local node is about to accept pods
	virtual      []*node             // sorted by peer, then in the order of borrow.pools
	peers        map[string][]*node  // virtual, by peer
	byName       map[string]int
	restrictions []v1alpha1.PodRestrictions // of the virtual nodes, without duplicates
	classes      map[string]*podClass
	shapes       map[string]*podShape
}

// node is a Node with its allocatable resources. unavailable explains why it accepts no pods, if so.
type node struct {
	*corev1.Node
	index       int // in nodeSnapshot.nodes
	peer        string
	unavailable string
	allocatable vector

	// The other fields are set only for virtual nodes.
	ordinal int    // in nodeSnapshot.virtual
	pool    string // the value of v1alpha1.TaintPool
	place   string // the name in messages
	price   price
	info    *nodepool.Info // nil if the provider publishes only the sum; so is hosts
	hosts   *hosts
	largest vector // the most that one pod can request

	pods      []*candidatePod // the bound pods, by descending priority
	scalingUp bool            // the provider's autoscaler is adding a node for one of them
	preemptor *candidatePod   // the first pod for which others were preempted here, and whose twin still has no node
}

// order returns the index of a virtual node's pool in borrow.pools.
func (n *node) order() int {
	if n.info == nil {
		return 0
	}
	return n.info.Order
}

// startsWithin returns how long a twin may wait for a new node, or zero if none is expected.
func (n *node) startsWithin() time.Duration {
	if n.info == nil || (!n.info.CanGrow() && !n.scalingUp) {
		return 0
	}
	return n.info.Grows.Timeout()
}

// isExhausted reports whether the pool has an autoscaler that has recently failed to add a node.
func (n *node) isExhausted() bool { return n.info != nil && n.info.Grows != nil && !n.info.CanGrow() }

// podClass is the node requirements of a pod, other than resources.
type podClass struct {
	id           int
	requirements fit.Requirements
	home         []int    // local nodes that the class may run on
	total        vector   // the total allocatable resources of those nodes
	ineligible   []string // cache of ineligibleReason, parallel to nodeSnapshot.virtual
}

// podShape is a podClass with resource requests.
type podShape struct {
	*podClass
	requests vector
}

func newNodeSnapshot(in Input) *nodeSnapshot {
	b := &nodeSnapshot{
		exclusive: newExclusiveResources(in.Pods), peers: map[string][]*node{}, byName: map[string]int{},
		classes: map[string]*podClass{}, shapes: map[string]*podShape{},
	}
	b.resources = newResourceIndex(in.Pods, b.exclusive)

	nodes := slices.SortedFunc(slices.Values(in.Nodes), func(a, c *corev1.Node) int { return cmp.Compare(a.Name, c.Name) })
	b.nodes = make([]node, len(nodes))
	for i, n := range nodes {
		b.nodes[i] = node{
			Node: n, index: i, peer: n.Labels[v1alpha1.LabelPeer], unavailable: fit.CheckAvailable(n).Message, allocatable: b.allocatable(n),
		}
		b.byName[n.Name] = i
		if b.nodes[i].peer != Home {
			b.addVirtual(&b.nodes[i])
			continue
		}
		if b.nodes[i].unavailable == "" {
			b.home = append(b.home, i)
		}
		b.joining = b.joining || isJoining(n, in.Now)
	}

	slices.SortStableFunc(b.virtual, func(a, c *node) int { return cmp.Or(cmp.Compare(a.peer, c.peer), cmp.Compare(a.order(), c.order())) })
	for i, n := range b.virtual {
		n.ordinal = i
		b.peers[n.peer] = append(b.peers[n.peer], n)
	}
	return b
}

func (b *nodeSnapshot) addVirtual(n *node) {
	n.place = nodepool.PlaceName(n.Node)
	n.price = priceOf(n.Node)
	n.info = nodepool.InfoOf(n.Node)
	for _, t := range n.Spec.Taints {
		if t.Key == v1alpha1.TaintPool {
			n.pool = t.Value
		}
	}

	if r := fit.RestrictionsOf(n.Node); !slices.Contains(b.restrictions, r) {
		b.restrictions = append(b.restrictions, r)
	}

	b.describePool(n)
	b.virtual = append(b.virtual, n)
}

// allocatable returns a node's allocatable resources, with one unit of each exclusive resource.
func (b *nodeSnapshot) allocatable(n *corev1.Node) vector {
	v := b.resources.toVector(n.Status.Allocatable)
	for i := b.numRegular(); i < len(v); i++ {
		v[i] = 1
	}
	return v
}

// requests returns the resources that a pod uses on its node.
func (b *nodeSnapshot) requests(pod Pod) vector {
	v := b.resources.toVector(pod.Requests)
	v[0] = 1
	for i, s := range b.exclusive {
		if s.usedBy(pod.Pod) {
			v[b.numRegular()+i] = 1
		}
	}
	return v
}

// numRegular returns the number of resources that are not exclusive resources.
func (b *nodeSnapshot) numRegular() int { return len(b.resources) - len(b.exclusive) }

// NodeReady returns a node's Ready condition if it is True, or nil.
func NodeReady(n *corev1.Node) *corev1.NodeCondition {
	_, ready := nodeutil.GetNodeCondition(&n.Status, corev1.NodeReady)
	if ready == nil || ready.Status != corev1.ConditionTrue {
		return nil
	}
	return ready
}

// shape returns the shape of a pod. With ignorePeer, it ignores the pod's selector for a peer and its pool, which
// gives the shape of the pod's replacement.
func (b *nodeSnapshot) shape(pod *corev1.Pod, requests vector, ignorePeer bool) *podShape {
	if _, bound := pod.Spec.NodeSelector[v1alpha1.LabelPeer]; bound && ignorePeer {
		pod = &corev1.Pod{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec}
		pod.Spec.NodeSelector = maps.Clone(pod.Spec.NodeSelector)
		delete(pod.Spec.NodeSelector, v1alpha1.LabelPeer)
		delete(pod.Spec.NodeSelector, v1alpha1.LabelPool)
	}

	class := b.classOf(pod)
	key := make([]byte, 0, 8*(len(requests)+1))
	for _, n := range append(vector{int64(class.id)}, requests...) {
		key = binary.BigEndian.AppendUint64(key, uint64(n))
	}

	s := b.shapes[string(key)]
	if s == nil {
		s = &podShape{class, requests}
		b.shapes[string(key)] = s
	}
	return s
}

func (b *nodeSnapshot) classOf(pod *corev1.Pod) *podClass {
	key := classKey(pod)
	c := b.classes[key]
	if c == nil {
		c = &podClass{id: len(b.classes), requirements: fit.RequirementsOf(pod), total: make(vector, len(b.resources))}
		for _, i := range b.home {
			if c.requirements.Check(b.nodes[i].Node).Cause == fit.None {
				c.home = append(c.home, i)
				c.total.add(b.nodes[i].allocatable, 1)
			}
		}
		b.classes[key] = c
	}

	return c
}

// classKey returns a key that is equal for pods that may run on the same nodes.
func classKey(pod *corev1.Pod) string {
	var key strings.Builder
	key.WriteString(strings.Join(fit.RequiredFeatures(pod), ",") + "|")
	for _, name := range slices.Sorted(maps.Keys(pod.Spec.NodeSelector)) {
		fmt.Fprintf(&key, "%s=%s,", name, pod.Spec.NodeSelector[name])
	}

	for _, t := range pod.Spec.Tolerations {
		key.WriteString("|" + t.Key + "," + string(t.Operator) + "," + t.Value + "," + string(t.Effect))
	}

	if a := pod.Spec.Affinity; a != nil && a.NodeAffinity != nil && a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil {
		raw, err := a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.Marshal()
		if err != nil {
			raw = []byte(pod.UID) // gives the pod its own class
		}
		key.WriteString("|" + string(raw))
	}
	return key.String()
}

// Tolerated reports whether Spillway adds a toleration for a taint when it sends a pod to a virtual node.
func Tolerated(t *corev1.Taint) bool { return fit.IsSpillwayTaint(t) }

// ineligibleReason explains why a class may not run on a virtual node now regardless of capacity, or returns "".
func (b *nodeSnapshot) ineligibleReason(c *podClass, n *node) string {
	if c.ineligible == nil {
		for _, v := range b.virtual {
			c.ineligible = append(c.ineligible, cmp.Or(v.unavailable, c.requirements.Check(v.Node).Message))
		}
	}
	return c.ineligible[n.ordinal]
}

// peerIneligibleReason is ineligibleReason for a peer. It returns "" if the class may run on one of the peer's nodes.
func (b *nodeSnapshot) peerIneligibleReason(c *podClass, peer string) string {
	why := "has no virtual node"
	for _, n := range b.peers[peer] {
		why = b.ineligibleReason(c, n)
		if why == "" {
			break
		}
	}
	return why
}
