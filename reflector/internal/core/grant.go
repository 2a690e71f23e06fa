package core

import (
	"cmp"
	"maps"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
)

// This file collects the input of residency.Decide. Only that function decides whether an object may go to a peer.

// peerRules is implemented by Rules that distinguish between peers.
type peerRules interface {
	// Grant returns what a namespace allows towards the peer of a virtual node.
	Grant(namespace *corev1.Namespace, node string) residency.Grant
}

// Grant returns what a namespace allows towards the peer of a virtual node. An unknown namespace allows nothing.
func (h *Home) Grant(namespace, node string) residency.Grant {
	ns, ok := h.Namespaces.Get("", namespace)
	if !ok {
		return residency.Grant{}
	}
	if rules, ok := h.Config.Rules.(peerRules); ok {
		return rules.Grant(ns, node)
	}
	rules := h.Config.Rules.Namespace(ns)
	return residency.Grant{Pods: rules.Refusal == "", Services: rules.Serves, All: rules.All, None: rules.None}
}

// Grant returns what a namespace allows towards the peer.
func (p *Pair) Grant(namespace string) residency.Grant {
	return p.grantOverNodes(namespace).WithActive(!p.inactive.Load())
}

// grantOverNodes returns the union of the grants of the pair's nodes, because they share the tenant namespace.
func (p *Pair) grantOverNodes(namespace string) residency.Grant {
	g := p.Home.Grant(namespace, p.Config.Node)
	for _, w := range p.Pods.all()[1:] {
		g = unionOfGrants(g, p.Home.Grant(namespace, w.node))
	}
	return g
}

// unionOfGrants returns the more permissive of two grants towards one peer. The kinds to copy are merged only between
// equals, so that a node on which no pod may run, or whose grant is uncertain, adds no data.
func unionOfGrants(a, b residency.Grant) residency.Grant {
	switch order := cmp.Compare(permissiveness(a), permissiveness(b)); {
	case order > 0:
		return a
	case order < 0:
		return b
	}

	all := map[string]bool{}
	none := map[string]bool{}
	maps.Copy(all, a.All)
	for kind, set := range b.All {
		all[kind] = all[kind] || set
	}

	for kind, set := range a.None {
		none[kind] = set && b.None[kind]
	}

	a.All = all
	a.None = none
	a.Services = a.Services || b.Services
	a.ServicesIfActive = a.ServicesIfActive || b.ServicesIfActive
	return a
}

// permissiveness ranks grants. A higher one lets more go to the peer, or stay there.
func permissiveness(g residency.Grant) int {
	certain := g.Rule.Verdict == residency.Allowed && !g.Uncertain
	switch {
	case g.Rule.Verdict == residency.Excluded:
		return 0
	case g.Pods && certain:
		return 4
	case g.Pods:
		return 3
	case certain:
		return 2
	}

	return 1
}

// PodRefusal returns why a pod may not get a twin, or "" if it may.
func (p *Pair) PodRefusal(local *corev1.Pod, rules PodRules) string {
	if _, ok := local.Annotations[corev1.MirrorPodAnnotationKey]; ok {
		return "static pods belong to the kubelet that created them"
	}

	g := p.Home.Grant(local.Namespace, local.Spec.NodeName)
	disabled := p.Home.DisabledReference(local)
	o := residency.Object{Kind: residency.Pod, Wanted: rules.Refusal == "", Disabled: disabled != "", HasVolume: rules.Exempt}
	if residency.Decide(g, o) == residency.Sync {
		return ""
	}

	return cmp.Or(rules.Refusal, g.Rule.Message, disabled,
		"namespace "+local.Namespace+" is not open towards peer "+p.Config.Peer+": `spillway explain` says why")
}

// DisabledReference returns a message that names a ConfigMap or Secret of the pod that is labeled to stay at home, or
// "".
func (h *Home) DisabledReference(pod *corev1.Pod) (message string) {
	ForEachReference(pod, func(k Kind, name string) {
		if h.Copiers[k].IsDisabled(pod.Namespace, name) {
			message = residency.DisabledMessage(residency.Kind(k), name)
		}
	})
	return message
}

// isWanted reports whether a pod's policy and the objects it references let it run in the peer. The namespace's rule is
// left to residency.Decide.
func (p *Pair) isWanted(pod *corev1.Pod) bool {
	if _, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]; mirror {
		return false
	}
	return p.PodRules(pod).Refusal == "" && p.Home.DisabledReference(pod) == ""
}

// Decide returns what to do about an object at the peer. It fills in o.Wanted and o.InUse.
func (p *Pair) Decide(namespace, name string, o residency.Object) residency.Action {
	g := p.Grant(namespace)
	k := Kind(o.Kind)
	if k != KindSecret && k != KindConfigMap && k != KindToken {
		if residency.Decide(g, o) == residency.Sync {
			return residency.Sync
		}
		o.InUse = (o.Present || p.needsNewObjects(namespace, k)) && p.HasRunningPods(namespace)
		return residency.Decide(g, o)
	}

	reference := namespace + "/" + name
	o.Wanted = p.Pods.Any(string(k), reference, p.isWanted)
	o.HasVolume = g.Rule.Mistyped && p.Pods.Any(string(k), reference, func(pod *corev1.Pod) bool { return p.PodRules(pod).Exempt })
	if k == KindSecret && p.isIngressSecret(namespace, name) {
		o.Wanted = true
		o.InUse = o.Present && p.HasRunningPods(namespace)
	}
	if residency.Decide(g, o) == residency.Sync {
		return residency.Sync
	}

	o.InUse = o.InUse || ((o.Present || k != KindToken) && p.Pods.Any(string(k), reference, p.IsRunning))
	return residency.Decide(g, o)
}

// needsNewObjects reports whether running pods depend on objects of a kind that the peer does not have yet. Services
// count only if the peer has some: a deleted policy may have withheld them.
func (p *Pair) needsNewObjects(namespace string, k Kind) bool {
	if k == KindService || k == KindEndpointSlice {
		ns := p.Namespace(namespace)
		return ns != nil && ns.Copies[KindService].Len() > 0
	}
	return k != KindIngress
}

// Grants returns the grants of all namespaces that are not terminating. It also records whether the peer is active,
// that is, runs pods of home or may do so.
func (p *Pair) Grants() map[string]residency.Grant {
	running := p.Pods.NamespacesWith(func(pod *corev1.Pod) bool { return IsReportedRunning(pod) || p.IsRunning(pod) })
	grants := map[string]residency.Grant{}
	active := len(running) > 0
	for _, ns := range p.Home.Namespaces.List() {
		if ns.DeletionTimestamp == nil {
			g := p.grantOverNodes(ns.Name)
			grants[ns.Name] = g
			active = active || (g.Pods && g.Rule.Verdict != residency.Excluded && !g.Rule.Mistyped)
		}
	}

	for namespace, g := range grants {
		grants[namespace] = g.WithActive(active)
	}

	if p.inactive.Swap(!active) == active {
		for _, ns := range p.SyncedNamespaces() {
			ns.enqueueAll()
		}
	}
	return grants
}

// PodRules returns the rules of a pod on its node. A pod is refused while its namespace is not cached.
func (p *Pair) PodRules(local *corev1.Pod) PodRules {
	ns, ok := p.Home.Namespaces.Get("", local.Namespace)
	if !ok {
		return PodRules{Refusal: "namespace " + local.Namespace + " is not known yet"}
	}
	return p.Home.Config.Rules.Pod(ns, local, local.Spec.NodeName)
}

// isIngressSecret reports whether an Ingress that the peer would serve references a Secret.
func (p *Pair) isIngressSecret(namespace, secret string) bool {
	return p.State().IngressClass != "" && p.Home.Copiers[KindIngress].ReferencesSecret(namespace, secret) &&
		!p.Grant(namespace).None[string(residency.Ingress)]
}
