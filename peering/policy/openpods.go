package policy

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// OpenPodRules decides which of a namespace's pods a peer may reach without a Service. open is true if a policy or a
// Migration may place some of the pods in the peer, whose virtual nodes are given. The rules are in the order of the
// policies, and exclude the pods whose policy does not allow the peer.
func (s Set) OpenPodRules(namespace *corev1.Namespace, peer string, nodes []VirtualNode) (rules []v1alpha1.OpenPodRule, open bool) {
	if s.ClosedReason(namespace) != "" || s.excludes(peer) {
		return nil, false
	}

	migrates := false
	for _, c := range s.placements {
		migrates = migrates || (c.allowsPeer(peer) && !c.YieldsToPolicy())
	}

	for i := range s.rules {
		r := &s.rules[i]
		if _, selectsAny := r.pods.Requirements(); !selectsAny {
			continue
		}

		allows := !r.isNever() && !r.unreadable && slices.ContainsFunc(nodes, func(n VirtualNode) bool {
			_, matches := r.matchPeer(n)
			return matches
		})
		open = open || allows
		rules = append(rules, v1alpha1.OpenPodRule{Selector: r.pods.String(), Open: allows || (migrates && !r.isNever())})
	}

	for len(rules) > 0 && rules[len(rules)-1].Open {
		rules = rules[:len(rules)-1]
	}
	return rules, open || migrates
}
