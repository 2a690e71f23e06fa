package placement

import (
	"slices"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	schedulingcorev1 "k8s.io/component-helpers/scheduling/corev1"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// follow decides for a pod that goes where its volumes are. Capacity does not matter, because it can run nowhere else.
func (p *pass) follow(c *candidatePod) {
	v := c.Volumes
	bound := c.Spec.NodeName != ""
	switch {
	case v.Constraint == volumes.Held:
		if !bound {
			p.decide(c, Wait, nil, ReasonWaitingForTransfer, v.String())
		}
	case c.location == gated:
		if !c.Migrating { // its Migration assigns it
			p.decide(c, Follow, nil, ReasonFollowsVolume, v.Message).Peer = v.Peer
		}
	case c.isMisplaced():
		// A later pod has the constraints of its template, and so would its replacement.
		if removal.IsRecreated(c.Pod.Pod) && !c.CreationTimestamp.After(v.Since) {
			p.decide(c, Replace, nil, ReasonFollowsVolume, "it was placed before its volume moved: "+v.Message)
		} else if !bound {
			p.decide(c, Wait, nil, ReasonPVCCannotFollow, "its node selector or affinity excludes its volume: "+v.String())
		}
	case bound:
	case v.Peer != Home && !toleratesPeer(c.Pod.Pod, v.Peer):
		p.decide(c, Follow, nil, ReasonFollowsVolume, v.Message).Peer = v.Peer
	default:
		p.bind(c)
	}
}

// isMisplaced reports whether the node of a pod, or its constraints on the peer label, rule out the place of its volumes.
func (c *candidatePod) isMisplaced() bool {
	peer := c.Volumes.Peer
	if c.Spec.NodeName != "" {
		return c.location != onUnknownNode && c.peer != peer
	}
	if selected, found := c.Spec.NodeSelector[v1alpha1.LabelPeer]; found && selected != peer {
		return true
	}

	a := c.Spec.Affinity
	if a == nil || a.NodeAffinity == nil || a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return false
	}

	excludes := func(r corev1.NodeSelectorRequirement) bool {
		return r.Key == v1alpha1.LabelPeer && ((r.Operator == corev1.NodeSelectorOpIn && !slices.Contains(r.Values, peer)) ||
			(r.Operator == corev1.NodeSelectorOpExists && peer == Home) || (r.Operator == corev1.NodeSelectorOpDoesNotExist && peer != Home))
	}
	return !slices.ContainsFunc(a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms,
		func(t corev1.NodeSelectorTerm) bool { return !slices.ContainsFunc(t.MatchExpressions, excludes) })
}

// toleratesPeer reports whether a pod tolerates the taints that Spillway and the cloud give any virtual node of a peer.
func toleratesPeer(pod *corev1.Pod, peer string) bool {
	_, untolerated := schedulingcorev1.FindMatchingUntoleratedTaint(logr.Discard(), []corev1.Taint{
		{Key: v1alpha1.TaintVirtualNode, Value: peer, Effect: corev1.TaintEffectNoSchedule},
		{Key: v1alpha1.TaintPool, Effect: corev1.TaintEffectNoSchedule},
		{Key: corev1.TaintNodeNetworkUnavailable, Effect: corev1.TaintEffectNoSchedule},
	}, pod.Spec.Tolerations, nil, true)
	return !untolerated
}
