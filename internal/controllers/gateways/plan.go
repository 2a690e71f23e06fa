package gateways

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/internal/rules/nodestatus"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// warmUp is how long a new gateway may need to read the keys and to become known to the other agents and to peers.
const warmUp = 10 * time.Second

const labelControlPlane = "node-role.kubernetes.io/control-plane"

// Policy says which gateways are wanted.
type Policy struct {
	// Group selects the nodes that may become gateways.
	Group labels.Selector
	// Active is the number of gateways that carry traffic, at least 1. Standby is the number of spare gateways.
	Active, Standby int
}

// node is a real node.
type node struct {
	*corev1.Node
	agentReady bool
	warm       bool // the node has been a gateway for at least warmUp
	hasTwins   bool
}

func (n node) isManaged() bool { return n.Labels[v1alpha1.LabelGateway] == v1alpha1.GatewayManaged }

// isStaying reports whether a node is Ready, and not about to be removed.
func (n node) isStaying() bool {
	return nodestatus.IsReady(n.Node) && !autoscaler.IsDraining(n.Node) && n.DeletionTimestamp == nil
}

func (n node) isServing() bool { return n.agentReady && n.warm }

func (n node) isControlPlane() bool {
	_, labeled := n.Labels[labelControlPlane]
	return labeled
}

// plan returns the nodes to label as gateways, and those to remove the label from. A gateway loses the label only once
// enough others can carry the traffic. A gateway whose agent is not Ready is not replaced: otherwise each upgrade of
// the agents would spread the private keys to more nodes.
func plan(p Policy, nodes []node) (add, remove []string) {
	var kept, leaving, candidates []node
	hasWorkers := false
	for _, n := range nodes {
		inGroup := p.Group.Matches(labels.Set(n.Labels))
		hasWorkers = hasWorkers || (inGroup && !n.isControlPlane())
		switch {
		case !network.IsGateway(n.Node):
			if inGroup && n.isStaying() && n.agentReady {
				candidates = append(candidates, n)
			}
		case n.isStaying() && (inGroup || !n.isManaged()):
			kept = append(kept, n)
		default:
			leaving = append(leaving, n)
		}
	}

	candidates = slices.DeleteFunc(candidates, func(n node) bool { return hasWorkers && n.isControlPlane() })
	wanted := p.Active + p.Standby
	for len(kept) < wanted && len(candidates) > 0 {
		best := slices.MinFunc(candidates, func(a, b node) int { return compareCandidates(a, b, kept) })
		add = append(add, best.Name)
		kept = append(kept, best)
		candidates = slices.DeleteFunc(candidates, func(n node) bool { return n.Name == best.Name })
	}

	slices.SortFunc(kept, func(a, b node) int {
		return cmp.Or(falseFirst(a.isManaged(), b.isManaged()), falseFirst(!a.isServing(), !b.isServing()), compareAge(a, b))
	})
	if len(kept) > wanted {
		leaving = append(leaving, kept[wanted:]...)
		kept = kept[:wanted]
	}
	if serving := slices.DeleteFunc(kept, func(n node) bool { return !n.isServing() }); len(serving) < p.Active {
		return add, nil
	}

	for _, n := range leaving {
		if n.isManaged() {
			remove = append(remove, n.Name)
		}
	}
	return add, remove
}

// compareCandidates prefers nodes without twins, then those in a zone without a gateway, then old ones, which an
// autoscaler is least likely to remove.
func compareCandidates(a, b node, gateways []node) int {
	sharesZone := func(n node) bool {
		return slices.ContainsFunc(gateways, func(g node) bool { return g.Labels[corev1.LabelTopologyZone] == n.Labels[corev1.LabelTopologyZone] })
	}
	return cmp.Or(falseFirst(a.hasTwins, b.hasTwins), falseFirst(sharesZone(a), sharesZone(b)), compareAge(a, b))
}

func compareAge(a, b node) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
