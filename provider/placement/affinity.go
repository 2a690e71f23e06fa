package placement

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/podaffinity"
)

// The scheduler rejects a node that lacks the topology label of a required pod affinity, and a pod's affinity is
// immutable. A host name label on virtual nodes would make every hard topology spread of the cluster count them. So
// the pod keeps its affinity, which the scheduler applies at home, and Spillway binds it to a virtual node when that
// fails. The twin has the same affinity, and the provider's scheduler finds the host.

// partners counts the other pods that satisfy a pod's required affinity, by place.
type partners struct {
	bound   map[string]int
	pending map[string]int // sent to a peer, or waiting for a node at home
	self    bool           // the pod satisfies its own affinity, so it may be the first of its group
}

// partners returns the partners of a pod. It ignores terminating and released pods, and pods on a virtual node that
// have no twin.
func (p *pass) partners(c *candidatePod) partners {
	out := partners{bound: map[string]int{}, pending: map[string]int{}}
	for _, o := range p.affinityMatches(c) {
		switch {
		case o == c:
			out.self = true
		case o.isTerminating() || o.isReleased():
		case o.node != nil && (o.node.peer == Home || !pinnedToNode(o.Pod.Pod)):
			out.bound[o.node.peer]++
		case o.location == sentToPeer || o.location == unscheduled:
			out.pending[o.peer]++
		}
	}

	if c.Migrating && out.self {
		delete(out.bound, Home) // the group is moving
	}
	return out
}

// canStartGroup reports whether the pod may start its group anywhere.
func (g partners) canStartGroup() bool { return g.self && len(g.bound) == 0 }

// onlyInPeers reports whether the pod belongs to a group that is in peers, or on its way there, and not at home.
func (g partners) onlyInPeers() bool {
	if len(g.bound) > 0 {
		return g.self && g.bound[Home] == 0
	}
	return g.self && len(g.pending) > 0 && g.pending[Home] == 0
}

// pinnedToNode reports whether a pod belongs to a DaemonSet or mirrors a static pod, as guards do.
func pinnedToNode(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(pod)
	_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
	return mirror || (owner != nil && owner.Kind == "DaemonSet")
}

// affinityMatches returns all pods that a pod's required affinity selects. Pods of one template share the result.
func (p *pass) affinityMatches(c *candidatePod) []*candidatePod {
	key := c.Namespace + "/" + c.Spec.Affinity.PodAffinity.String()
	found, known := p.matches[key]
	if !known {
		terms := podaffinity.Required(c.Pod.Pod)
		for _, o := range p.pods {
			if terms.MatchAll(o.Pod.Pod, p.namespaceLabels(o.Namespace)) {
				found = append(found, o)
			}
		}
		p.matches[key] = found
	}

	return found
}

func (p *pass) namespaceLabels(name string) labels.Set {
	found, known := p.namespaces[name]
	if !known && p.in.NamespaceLabels != nil {
		found = p.in.NamespaceLabels(name)
		p.namespaces[name] = found
	}
	return found
}

// hasAffinityLabels reports whether a node has the topology labels of a pod's required affinity, so that the scheduler
// evaluates it.
func hasAffinityLabels(pod *corev1.Pod, n *node) bool {
	return !slices.ContainsFunc(podaffinity.Required(pod), func(t podaffinity.Term) bool { return !hasLabel(n, t.TopologyKey) })
}

func hasLabel(n *node, key string) bool {
	_, found := n.Labels[key]
	return found
}

// affinityConflict explains why a virtual node cannot satisfy a pod's required affinity, or returns "".
func (p *pass) affinityConflict(c *candidatePod, n *node) string {
	const noPartner = "runs no pod that the pod's required affinity selects"
	if hasAffinityLabels(c.Pod.Pod, n) {
		if p.partnersInOtherDomain(c, n) {
			return noPartner
		}
		return ""
	}

	for _, t := range podaffinity.Required(c.Pod.Pod) {
		if !t.ByLocation() && !hasLabel(n, t.TopologyKey) {
			return fmt.Sprintf("lacks the label %s of the pod's required affinity", t.TopologyKey)
		}
		// Namespaces have other names in the peer, so the twin would lose this term and start on any host.
		if t.TopologyKey == corev1.LabelHostname && t.CrossNamespace(c.Namespace) {
			return "cannot enforce the pod's required affinity to a host across namespaces"
		}
	}

	g := p.partners(c)
	switch {
	case g.canStartGroup():
		// A gated pod is restricted to its peer permanently, so it must go where the rest of its group is going.
		if c.location == gated && len(g.pending) > 0 && (g.pending[Home] > 0 || g.pending[n.peer] == 0) {
			return "is not where the other pods of its required affinity are going"
		}
	case g.bound[n.peer] == 0:
		return noPartner
	case p.excludedHosts(c, n.peer) >= g.bound[n.peer]:
		return "has no host left that satisfies both the pod's affinity and its anti-affinity"
	}

	return ""
}

// partnersInOtherDomain reports whether the scheduler rejects a virtual node that has the topology labels of a pod's
// required affinity, because the selected pods are on virtual nodes with other values.
func (p *pass) partnersInOtherDomain(c *candidatePod, n *node) (found bool) {
	terms := podaffinity.Required(c.Pod.Pod)
	if len(terms) == 0 {
		return false
	}

	for _, o := range p.affinityMatches(c) {
		if o == c || o.node == nil || o.isTerminating() || !hasAffinityLabels(c.Pod.Pod, o.node) {
			continue
		}
		differs := func(t podaffinity.Term) bool { return o.node.Labels[t.TopologyKey] != n.Labels[t.TopologyKey] }
		if !slices.ContainsFunc(terms, differs) {
			return false
		}
		found = found || o.node.peer != Home
	}

	return found
}

// excludedHosts returns how many hosts of a pod's partners in a peer are taken by pods that require the same partners,
// and that the pod must not share a host with.
func (p *pass) excludedHosts(c *candidatePod, peer string) (taken int) {
	byHost := func(t podaffinity.Term) bool { return t.TopologyKey == corev1.LabelHostname }
	anti := slices.DeleteFunc(podaffinity.RequiredAnti(c.Pod.Pod), func(t podaffinity.Term) bool { return !byHost(t) })
	if len(anti) == 0 || !slices.ContainsFunc(podaffinity.Required(c.Pod.Pod), byHost) {
		return 0
	}

	for _, o := range p.pods {
		if o == c || o.Namespace != c.Namespace || o.Spec.Affinity == nil || o.node == nil || o.node.peer != peer {
			continue
		}
		if slices.ContainsFunc(anti, func(t podaffinity.Term) bool { return t.Matches(o.Pod.Pod, p.namespaceLabels(o.Namespace)) }) &&
			apiequality.Semantic.DeepEqual(o.Spec.Affinity.PodAffinity, c.Spec.Affinity.PodAffinity) {
			taken++
		}
	}

	return taken
}

// violatesAntiAffinity reports whether a required anti-affinity, the pod's own or another pod's, keeps a pod off a
// node. This includes guard pods.
func (p *pass) violatesAntiAffinity(c *candidatePod, n *node) bool {
	repels := func(from, to *candidatePod, other *node) bool {
		if from.antiAffinity == nil {
			from.antiAffinity = podaffinity.RequiredAnti(from.Pod.Pod)
		}
		return slices.ContainsFunc(from.antiAffinity, func(t podaffinity.Term) bool {
			return hasLabel(n, t.TopologyKey) && hasLabel(other, t.TopologyKey) && n.Labels[t.TopologyKey] == other.Labels[t.TopologyKey] &&
				t.Matches(to.Pod.Pod, p.namespaceLabels(to.Namespace))
		})
	}

	return slices.ContainsFunc(p.pods, func(o *candidatePod) bool {
		return o != c && o.node != nil && (repels(o, c, o.node) || repels(c, o, o.node))
	})
}

// hasPartnerAtHome reports whether a pod's replacement could satisfy its required affinity at home.
func (p *pass) hasPartnerAtHome(c *candidatePod) bool {
	if !podaffinity.NeedsBinding(c.Pod.Pod) {
		return true
	}
	g := p.partners(c)
	return g.canStartGroup() || g.bound[Home] > 0
}
