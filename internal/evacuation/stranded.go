package evacuation

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// Places decides where the pods of one namespace may go when they leave a peer.
type Places struct {
	Peer      string
	Nodes     []*corev1.Node    // local and virtual
	Namespace *corev1.Namespace // nil if unknown
	Policies  policy.Set
}

// WhyStranded returns why the replacement of pod could only run in the peer, or "" if it could run
// elsewhere. It does not consider what other pods use.
func (p Places) WhyStranded(pod *corev1.Pod) string {
	if SelectedPeer(pod) == p.Peer {
		return "its node selector requires that peer"
	}

	next := policy.Replacement(pod)
	var schedulable []policy.VirtualNode
	var atHome, inPeer string // the obstacles of the first nodes that the rules allow
	for _, node := range p.Nodes {
		peer := node.Labels[v1alpha1.LabelPeer]
		if peer == p.Peer {
			continue
		}

		switch o := p.Policies.Check(p.Namespace, next, node); {
		case o.Cause == fit.None:
			return ""
		case peer == "":
			atHome = cmp.Or(atHome, o.Describe("node "+node.Name))
		case o.Cause == fit.Policy:
			schedulable = append(schedulable, policy.VirtualNode{Peer: peer, Labels: node.Labels})
		case !node.Spec.Unschedulable:
			inPeer = cmp.Or(inPeer, o.Describe(nodepool.PlaceName(node)))
		}
	}

	switch o := p.Policies.Check(p.Namespace, next, nil); {
	case o.Cause == fit.None && atHome == "": // home has no nodes now, so an autoscaler adds them
		return ""
	case o.Cause == fit.None:
		return "it fits no node at home: " + atHome
	case o.Cause == fit.Migration:
		if c, _ := p.Policies.MigrationPlacement(pod); c.Place == p.Peer {
			return fmt.Sprintf("the Migration %s keeps its pods there", c.Migration.Name)
		}
		return o.Message
	case o.Cause != fit.Policy || !p.Policies.PeersOnly(next):
		return o.Message
	}

	name := p.Policies.For(pod.Labels).Name
	reason := fmt.Sprintf("the OffloadPolicy %s allows its pods neither at home nor in another schedulable peer", name)
	if why := cmp.Or(p.Policies.ExcludedFrom(name, schedulable), inPeer); why != "" {
		reason += "; " + why
	}
	return reason
}

// SelectedPeer returns the peer that the pod's own node selector requires, or "". It ignores pods that Spillway placed:
// their selector may be Spillway's, and a replacement would not have it.
func SelectedPeer(pod *corev1.Pod) string {
	if migration.Placed(pod) {
		return ""
	}
	return pod.Spec.NodeSelector[v1alpha1.LabelPeer]
}
