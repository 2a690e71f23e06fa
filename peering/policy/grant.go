package policy

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Grant returns what the namespace allows for a Peering and its virtual node. labelsKnown is false while the peer
// reports no node labels; a selector that does not match then makes the grant uncertain instead of revoking it.
func (s Set) Grant(namespace *corev1.Namespace, peering *v1alpha1.Peering, node VirtualNode, labelsKnown bool) residency.Grant {
	g := residency.Grant{Rule: residency.Check(namespace, peering)}
	g.Services = namespace.Labels[v1alpha1.LabelOffload] == v1alpha1.OffloadServices
	if s.ClosedReason(namespace) != "" {
		if !g.Services {
			g.All, g.None = reflectedKinds(s.reflect)
		}
		return g
	}

	g.ServicesIfActive = v1alpha1.OpenServicesOf(peering) == v1alpha1.OpenServicesAll
	allowing, uncertain := s.rulesAllowing(node, labelsKnown)
	migrates := s.migratesWith(node.Peer) || slices.Contains(s.volumePeers, node.Peer)
	g.Pods = isOpenByLabel(namespace) || migrates || len(allowing) > 0
	if !g.Pods && len(uncertain) > 0 {
		g.Pods = true
		g.Uncertain = true
		allowing = uncertain
	}

	reflect := s.reflect
	switch {
	case len(allowing) > 0:
		// Pods of one policy use the Services of another, so Services and NetworkPolicies are the same in all peers. So
		// are tokens: running pods from earlier releases have them if any policy allows them, and home has no record of
		// which one did.
		reflect = mergeReflect(allowing)
		reflect.Services = s.reflect.Services
		reflect.NetworkPolicies = s.reflect.NetworkPolicies
		reflect.Tokens = s.reflect.Tokens
	case !migrates && slices.ContainsFunc(s.rules, func(r rule) bool { return !r.isNever() }):
		// All applies only to the peers that its policy names
		reflect.Secrets = v1alpha1.ReflectUsed
		reflect.ConfigMaps = v1alpha1.ReflectUsed
	}

	g.All, g.None = reflectedKinds(reflect)
	return g
}

// rulesAllowing returns the policies that allow pods on a virtual node, and those that might.
func (s Set) rulesAllowing(node VirtualNode, labelsKnown bool) (certain, uncertain []rule) {
	hasSelector := func(c v1alpha1.PeerChoice) bool { return c.Selector != nil && (c.Name == "" || c.Name == node.Peer) }
	for _, r := range s.rules {
		_, matches := r.matchPeer(node)
		switch {
		case r.isNever():
		case r.unreadable && v1alpha1.Unreadable(r.policy, "spec.peers") != "":
			uncertain = append(uncertain, r)
		case matches:
			certain = append(certain, r)
		case !labelsKnown && slices.ContainsFunc(r.policy.Spec.Peers, hasSelector):
			uncertain = append(uncertain, r)
		}
	}

	return certain, uncertain
}

// migratesWith reports whether a Migration moves pods to or from a peer.
func (s Set) migratesWith(peer string) bool {
	for _, c := range s.placements {
		if c.allowsPeer(peer) {
			return true
		}
	}
	return false
}

// reflectedKinds returns the kinds of which every object is copied, and the kinds that are never copied.
func reflectedKinds(r v1alpha1.Reflect) (all, none map[string]bool) {
	add := func(to map[string]bool, kind residency.Kind, applies bool) map[string]bool {
		if applies {
			if to == nil {
				to = map[string]bool{}
			}
			to[string(kind)] = true
		}
		return to
	}

	all = add(all, residency.ConfigMap, r.ConfigMaps == v1alpha1.ReflectAll)
	all = add(all, residency.Secret, r.Secrets == v1alpha1.ReflectAll)
	none = add(none, residency.Service, r.Services == v1alpha1.ReflectNone)
	none = add(none, residency.EndpointSlice, r.Services == v1alpha1.ReflectNone)
	none = add(none, residency.Ingress, r.Ingresses == v1alpha1.ReflectNone)
	none = add(none, residency.NetworkPolicy, r.NetworkPolicies == v1alpha1.ReflectNone)
	none = add(none, residency.Token, r.Tokens == v1alpha1.ReflectNone)
	return all, none
}

// Kinds returns the lower-case kinds of which every object is copied to some peer, and the kinds that are never copied
// to any.
func (s Set) Kinds() (all, none map[string]bool) { return reflectedKinds(s.reflect) }
