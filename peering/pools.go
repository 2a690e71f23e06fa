package peering

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// poolNodes returns the virtual nodes for a Peering and the sanitized status of its provider. The first is the Peering's
// own node, which exists even if its pool is not offered.
func poolNodes(p *v1alpha1.Peering, remote *v1alpha1.PeeringStatus) []nodepool.Node {
	if len(remote.Pools) == 0 {
		// The labels and taints of a borrowed pool do not describe the provider's whole offer.
		whole := &v1alpha1.PoolStatus{Offer: remote.Offer, NodeLabels: remote.NodeLabels}
		return []nodepool.Node{withCapacity(poolNode(p, v1alpha1.BorrowedPool{}, whole), remote.Capacity, 0)}
	}

	borrowed := p.Spec.Borrow.Pools
	if len(borrowed) == 0 {
		borrowed = []v1alpha1.BorrowedPool{{Name: remote.Pools[0].Name}}
	}

	var nodes []nodepool.Node
	for i, b := range borrowed {
		if offered := findPool(remote.Pools, b.Name); offered != nil {
			nodes = append(nodes, withCapacity(poolNode(p, b, offered), &offered.Capacity, i))
		} else if i == 0 {
			nodes = append(nodes, poolNode(p, b, &v1alpha1.PoolStatus{}).AsRemoved())
		}
	}
	return nodes
}

func findPool(pools []v1alpha1.PoolStatus, name string) *v1alpha1.PoolStatus {
	if i := slices.IndexFunc(pools, func(pool v1alpha1.PoolStatus) bool { return pool.Name == name }); i >= 0 {
		return &pools[i]
	}
	return nil
}

// poolNode returns the node of one pool, without its capacity by node. A pool without a name is the whole offer.
func poolNode(p *v1alpha1.Peering, b v1alpha1.BorrowedPool, offered *v1alpha1.PoolStatus) nodepool.Node {
	n := nodepool.Node{
		Name: v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow), Pool: b.Name, Offer: offered.Offer,
		Labels: map[string]string{}, OwnLabels: userLabels(p.Spec.Borrow, b.Name), LabelsKnown: len(offered.NodeLabels) > 0,
		Terms: nodepool.Terms{
			PriorityClass: offered.PriorityClassName, NodeSelector: offered.NodeSelector, Taints: offered.Taints,
			LabelDigests: offered.NodeLabelDigests,
		},
	}

	maps.Copy(n.Labels, offered.NodeLabels)
	for key, topologyKey := range map[string]string{v1alpha1.LabelZone: corev1.LabelTopologyZone,
		v1alpha1.LabelRegion: corev1.LabelTopologyRegion} {
		if value := n.Labels[topologyKey]; value != "" {
			n.Labels[key] = value
		}
	}

	maps.Copy(n.Labels, n.OwnLabels)
	if b.Name != "" {
		n.Name = v1alpha1.PoolNodeOf(p.Name, p.Spec.Borrow, b.Name)
		n.Labels[v1alpha1.LabelPool] = b.Name
		n.Taints = poolTaints(b, offered, len(p.Spec.Borrow.Pools) > 1)
	}
	return n
}

// userLabels returns the labels that the user sets on the node of a pool, except those that describe the pool to the
// placer.
func userLabels(borrow *v1alpha1.Borrow, pool string) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, borrow.Labels)
	for _, b := range borrow.Pools {
		if b.Name == pool {
			maps.Copy(labels, b.Labels)
		}
	}
	delete(labels, v1alpha1.LabelPool)
	return nodepool.WithoutSizeLabels(labels)
}

// poolTaints returns the taints of a pool's node. A Node can have one for each key, so the user's take precedence over
// the provider's.
func poolTaints(b v1alpha1.BorrowedPool, offered *v1alpha1.PoolStatus, several bool) (taints []corev1.Taint) {
	if several {
		taints = append(taints, nodepool.ParseTaint(v1alpha1.TaintPool+"="+b.Name))
	}

	for i, s := range slices.Concat(b.Taints, offered.Taints) {
		taint := nodepool.ParseTaint(s)
		taken := taint.Key == v1alpha1.TaintPool || taint.Key == v1alpha1.TaintVirtualNode ||
			slices.ContainsFunc(taints, func(t corev1.Taint) bool { return t.Key == taint.Key })
		if !taken && (i < len(b.Taints) || hasExtendedResource(offered, taint.Key)) {
			taints = append(taints, taint)
		}
	}

	if offered.Capacity.ExhaustedUntil != nil { // for the pods whose node the scheduler chooses
		taints = append(taints, corev1.Taint{Key: v1alpha1.TaintExhausted, Effect: corev1.TaintEffectPreferNoSchedule})
	}
	return taints
}

// hasExtendedResource also reads upTo, because a provider before 0.4 offers no devices in an exhausted pool without nodes.
func hasExtendedResource(pool *v1alpha1.PoolStatus, name string) bool {
	_, has := pool.Offer[corev1.ResourceName(name)]
	if grows := pool.Capacity.Grows; grows != nil && !has {
		_, has = grows.UpTo[corev1.ResourceName(name)]
	}
	return has && strings.Contains(name, "/") && !hasDomain(name, "kubernetes.io")
}

// withCapacity adds the Info and the size labels to a new node. Without capacity, the offer counts as one node.
func withCapacity(n nodepool.Node, capacity *v1alpha1.PoolCapacity, order int) nodepool.Node {
	largest := n.Offer
	if capacity != nil {
		n.Info = &nodepool.Info{PoolCapacity: *capacity, Order: order}
		largest = capacity.LargestNode
	}
	maps.Copy(n.Labels, nodepool.SizeLabels(largest))
	return n
}

// withRemovedNodes appends the previous nodes that are no longer desired, because they may still have pods.
func withRemovedNodes(desired, previous []nodepool.Node) []nodepool.Node {
	for _, old := range previous {
		if !slices.ContainsFunc(desired, func(n nodepool.Node) bool { return n.Name == old.Name }) {
			desired = append(desired, old.AsRemoved())
		}
	}
	return desired
}

// existingPoolNodes rebuilds the nodes of a Peering from the Nodes that a previous process left. Its own node is the
// first, if it exists.
func existingPoolNodes(p *v1alpha1.Peering, existing []corev1.Node) (nodes []nodepool.Node) {
	names := nodeNames(p)
	for i := range existing {
		node := &existing[i]
		n := nodepool.NodeOf(node)
		n.OwnLabels = userLabels(p.Spec.Borrow, n.Pool)
		switch {
		case node.Name == names[0]:
			nodes = slices.Insert(nodes, 0, n)
		case !nodepool.IsExtraNode(node, p.Name, names[0]):
		case slices.Contains(names, node.Name):
			nodes = append(nodes, n)
		default:
			nodes = append(nodes, n.AsRemoved())
		}
	}

	return nodes
}

// nodeNames returns the names of the virtual nodes that a Peering's spec asks for, its own node first.
func nodeNames(p *v1alpha1.Peering) []string {
	names := []string{v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow)}
	if b := p.Spec.Borrow; b != nil && len(b.Pools) > 0 {
		for _, pool := range b.Pools[1:] {
			names = append(names, v1alpha1.PoolNodeOf(p.Name, b, pool.Name))
		}
	}
	return names
}

// statusNodes returns the value of status.nodes.
func statusNodes(nodes []nodepool.Node) (out []v1alpha1.VirtualNode) {
	for _, n := range nodes {
		out = append(out, v1alpha1.VirtualNode{Name: n.Name, Pool: n.Pool})
	}
	return out
}
