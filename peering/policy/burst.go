package policy

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// BurstPolicies returns the readable policies with when: Burst, in order of precedence. They must not be modified.
func (s Set) BurstPolicies() []*v1alpha1.OffloadPolicy {
	var out []*v1alpha1.OffloadPolicy
	for _, r := range s.rules {
		if r.policy.Spec.When == v1alpha1.OffloadBurst && !r.unreadable {
			out = append(out, r.policy)
		}
	}
	return out
}

// NonBurstPolicies returns the policies with any other value of when. They must not be modified.
func (s Set) NonBurstPolicies() []*v1alpha1.OffloadPolicy {
	var out []*v1alpha1.OffloadPolicy
	for _, r := range s.rules {
		if r.policy.Spec.When != v1alpha1.OffloadBurst {
			out = append(out, r.policy)
		}
	}
	return out
}

// PeerMatch is a peer that a policy allows, with the matching entry of spec.peers. Choice is nil if spec.peers is
// empty.
type PeerMatch struct {
	Peer   string
	Choice *v1alpha1.PeerChoice
}

// MatchingPeers returns the peers of the virtual nodes that the named policy allows, without duplicates, ordered by
// spec.peers and then by name. A peer has the first entry that matches any of its nodes. Peers that a data residency
// rule excludes are omitted.
func (s Set) MatchingPeers(name string, places []VirtualNode) []PeerMatch {
	i := slices.IndexFunc(s.rules, func(r rule) bool { return r.policy.Name == name })
	if i < 0 {
		return nil
	}

	r := &s.rules[i]
	var out []PeerMatch
	for _, node := range places {
		if c, ok := r.matchPeer(node); ok && s.Excluded(node.Peer) == "" {
			out = append(out, PeerMatch{Peer: node.Peer, Choice: c})
		}
	}

	rank := func(c PeerMatch) int {
		for i := range r.policy.Spec.Peers {
			if &r.policy.Spec.Peers[i] == c.Choice {
				return i
			}
		}
		return -1
	}

	slices.SortFunc(out, func(a, b PeerMatch) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Peer, b.Peer)) })
	seen := map[string]bool{}
	return slices.DeleteFunc(out, func(m PeerMatch) bool {
		duplicate := seen[m.Peer]
		seen[m.Peer] = true
		return duplicate
	})
}

// PodGroupName returns the name of a pod's PodGroup, or "".
func PodGroupName(pod *corev1.Pod) string {
	if g := pod.Spec.SchedulingGroup; g != nil && g.PodGroupName != nil {
		return *g.PodGroupName
	}
	return ""
}

// TogetherLabel returns the label by which burst.together groups a pod, as KEY=VALUE, or "" if it does not.
func TogetherLabel(burst *v1alpha1.Burst, pod *corev1.Pod) string {
	if burst.Together == nil {
		return ""
	}
	value, found := pod.Labels[burst.Together.Label]
	if !found {
		return ""
	}
	return burst.Together.Label + "=" + value
}

// StaysInPeer returns why a pod of a Burst policy never comes home from its peer, or "" if it may.
func (s Set) StaysInPeer(pod *corev1.Pod) string {
	owner := metav1.GetControllerOfNoCopy(pod)
	_, overflowed := pod.Annotations[v1alpha1.AnnotationBurst]
	_, migrates := s.governingPlacement(pod)
	switch p := s.For(pod.Labels); {
	case pod.Labels[v1alpha1.LabelMoving] != "":
		return ""
	case owner == nil || (owner.Kind != "ReplicaSet" && owner.Kind != "StatefulSet"):
		return "only pods of ReplicaSets and StatefulSets are moved"
	case len(translate.Claims(&pod.Spec)) > 0:
		return "pods with PVCs stay with their volumes, which spillway migrate --volumes moves"
	case PodGroupName(pod) != "" || (p != nil && p.Spec.Burst != nil && TogetherLabel(p.Spec.Burst, pod) != ""):
		return "the pods of a group stay together"
	case migrates:
		return "a Migration places them"
	case !overflowed || cmp.Or(pod.Spec.SchedulerName, corev1.DefaultSchedulerName) != corev1.DefaultSchedulerName:
		return "they did not get there by overflowing"
	}

	return ""
}
