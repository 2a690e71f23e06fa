package policy

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// restrictions are the data residency rules of a namespace. They override its policies and Migrations.
type restrictions struct {
	excluded map[string]residency.Rule // the peers that the namespace may not use, by name
	disabled func(kind residency.Kind, name string) bool
	// refusing has the terms of the peers that are known to refuse some pods.
	refusing map[string]v1alpha1.PodRestrictions
	// steerAllPods is true if pods that no policy selects may be offloaded, and so need steering too.
	steerAllPods bool
}

// Restrict returns the set with the data residency rules of its namespace: the peer selector, and the Secrets and
// ConfigMaps that stay at home. disabled reports whether an object must stay at home; it is nil if none must.
func (s Set) Restrict(namespace *corev1.Namespace, peerings []*v1alpha1.Peering, disabled func(kind residency.Kind, name string) bool) Set {
	s.restrictions = restrictions{disabled: disabled}
	for _, p := range peerings {
		if r := p.Status.PodRestrictions; r != nil && p.Spec.Borrow != nil {
			if s.refusing == nil {
				s.refusing = map[string]v1alpha1.PodRestrictions{}
			}
			s.refusing[p.Name] = *r
		}

		if rule := residency.Check(namespace, p); rule.Verdict != residency.Allowed && p.Spec.Borrow != nil {
			if s.excluded == nil {
				s.excluded = map[string]residency.Rule{}
			}
			s.excluded[p.Name] = rule
		}
	}

	s.steerAllPods = isOpenByLabel(namespace) && (disabled != nil || len(s.excluded) > 0)
	s.placements = s.placementsOf(s.migrations)
	return s
}

func (r restrictions) excludes(peer string) bool {
	_, found := r.excluded[peer]
	return found
}

// IsExempt reports whether a pod may run in a peer although the namespace's label is mistyped, because its volume is there.
func (s Set) IsExempt(pod *corev1.Pod, peer string) bool {
	return s.excluded[peer].Mistyped && (s.Volumes(pod).Peer == peer || s.isAllowedByVolume(pod, peer))
}

// forPod returns the set without the exclusion that a pod is exempt from.
func (s Set) forPod(pod *corev1.Pod) Set {
	for peer := range s.excluded {
		if s.IsExempt(pod, peer) {
			s.excluded = maps.Clone(s.excluded)
			delete(s.excluded, peer)
			s.placements = s.placementsOf(s.migrations)
			break
		}
	}
	return s
}

// forNewPod returns the set without the peers that would refuse a pod whose policy also allows home. With when: Always
// the pod is still sent, so that it starts as soon as the provider changes its terms.
func (s Set) forNewPod(pod *corev1.Pod) Set {
	r := s.ruleFor(pod.Labels)
	_, migrates := s.governingPlacement(pod)
	hasNoChoice := r == nil || r.isNever() || r.isPeersOnly()
	if migrates || hasNoChoice || s.Volumes(pod).Peer != "" {
		return s
	}

	excluded := map[string]residency.Rule{}
	refuses := map[v1alpha1.PodRestrictions]bool{}
	for peer, terms := range s.refusing {
		if _, known := refuses[terms]; !known {
			refuses[terms] = fit.CheckRestrictions(pod, terms).Cause != fit.None
		}
		if refuses[terms] {
			excluded[peer] = residency.Rule{Verdict: residency.Excluded}
		}
	}

	maps.Copy(excluded, s.excluded)
	s.excluded = excluded
	return s
}

// Excluded returns why the namespace's data residency rule allows no new pods in a peer, or "".
func (s Set) Excluded(peer string) string { return s.excluded[peer].Message }

// ExcludedFrom is like Excluded for the first of the nodes that the policy allows but the rule excludes.
func (s Set) ExcludedFrom(policy string, places []VirtualNode) string {
	i := slices.IndexFunc(s.rules, func(r rule) bool { return r.policy.Name == policy })
	if i < 0 {
		return ""
	}
	for _, node := range places {
		if _, named := s.rules[i].matchPeer(node); named && s.excludes(node.Peer) {
			return s.Excluded(node.Peer)
		}
	}
	return ""
}

// KeptAtHome returns a message that names the Secret or ConfigMap that keeps a pod at home, or "".
func (s Set) KeptAtHome(spec *corev1.PodSpec) string {
	if s.disabled == nil {
		return ""
	}

	for _, r := range translate.ListReferences(spec) {
		kind := residency.ConfigMap
		if r.Secret {
			kind = residency.Secret
		}
		if s.disabled(kind, r.Name) {
			return residency.DisabledMessage(kind, r.Name)
		}
	}

	return ""
}

// WhyKept returns a message that names the Secret, ConfigMap or network policy that keeps a new pod at home, or "".
func (s Set) WhyKept(pod *corev1.Pod) string {
	return cmp.Or(s.KeptAtHome(&pod.Spec), s.KeptByGap(pod))
}

// Steer returns the changes that make the default scheduler place a new pod according to its Migration or, without one,
// its policy. A policy with when: Never overrides a Migration. Data residency rules, and PVCs and network policies that
// cannot follow the pod, override both. So do transferred volumes. The pod's own node constraints are
// only ever narrowed.
//
// It returns false if the pod needs no change, for example because nothing governs it or it is a DaemonSet pod, a mirror
// pod or a mover.
func (s Set) Steer(pod *corev1.Pod) (Steered, bool) {
	if hasAssignedNode(pod) || IsMover(pod) {
		return Steered{}, false
	}

	s = s.forPod(pod)
	if out, follows := s.steerByVolumes(pod); follows {
		s.avoidExcludedPeers(pod, &out)
		return out, true
	}

	out, steered := s.steer(pod)
	if !steered && !s.steerAllPods {
		return Steered{}, false
	}
	if !steered {
		out = unsteered(pod)
	}

	if reason := cmp.Or(s.WhyKept(pod), s.keptByVolume(pod, out)); reason != "" && s.mayOffload(pod, out) {
		home := unsteered(pod)
		home.Affinity = HomeAffinity(pod)
		home.Labels = map[string]string{v1alpha1.LabelKeptAtHome: "true"}
		home.Annotations = map[string]string{v1alpha1.AnnotationPlacement: reason}
		return home, true
	}

	if out.Policy != "" && s.needsGate(pod) {
		out.Gates = withPlacementGate(pod)
	}
	if !s.forNewPod(pod).avoidExcludedPeers(pod, &out) && !steered {
		return Steered{}, false
	}
	return out, true
}

// avoidExcludedPeers keeps a pod off the peers of peersToAvoid, and reports whether there are any.
func (s Set) avoidExcludedPeers(pod *corev1.Pod, out *Steered) bool {
	peers := s.peersToAvoid(pod, out.Tolerations)
	if len(peers) == 0 {
		return false
	}
	out.Affinity = requireAnyOf(out.Affinity, []corev1.NodeSelectorTerm{{MatchExpressions: avoidPeers(peers)}})
	if out.Annotations == nil {
		out.Annotations = map[string]string{}
	}
	out.Annotations[v1alpha1.AnnotationExcludedPeers] = strings.Join(peers, ",")
	return true
}

// mayOffload reports whether a pod with the given steering could go to a peer, now or in a burst.
func (s Set) mayOffload(pod *corev1.Pod, out Steered) bool {
	if s.ruleFor(pod.Labels).isNever() {
		return false
	}
	gated := slices.Contains(out.Gates, corev1.PodSchedulingGate{Name: v1alpha1.GatePlacement})
	return out.Policy != "" || gated || slices.ContainsFunc(out.Tolerations, toleratesVirtualNodes)
}

// peersToAvoid returns the sorted names of the peers that a pod may not use, but could reach with these tolerations or in
// a burst. The placer knows which peers a namespace excludes, but learns those of one pod only from its affinity.
func (s Set) peersToAvoid(pod *corev1.Pod, tolerations []corev1.Toleration) []string {
	withGap := s.peersWithGap(pod)
	peers := slices.DeleteFunc(slices.AppendSeq(slices.Clone(withGap), maps.Keys(s.excluded)), func(peer string) bool {
		return !slices.ContainsFunc(tolerations, func(t corev1.Toleration) bool {
			return toleratesAllPeers(t) || (toleratesVirtualNodes(t) && t.Value == peer)
		})
	})
	if p := s.For(pod.Labels); p != nil && p.Spec.When == v1alpha1.OffloadBurst {
		peers = append(peers, withGap...)
	}

	slices.Sort(peers)
	return slices.Compact(peers)
}

// avoidPeers returns requirements that keep a pod off the peers' virtual nodes. It does not use LabelPeer with NotIn:
// Karpenter satisfies that by giving a new node the label with a random value, and the node would then look like a
// virtual node.
func avoidPeers(peers []string) (out []corev1.NodeSelectorRequirement) {
	for _, peer := range peers {
		out = append(out, corev1.NodeSelectorRequirement{Key: v1alpha1.LabelPeerPrefix + peer, Operator: corev1.NodeSelectorOpDoesNotExist})
	}
	return out
}

// avoidsPeer reports whether a requirement has the form of those that avoidPeers returns.
func avoidsPeer(r corev1.NodeSelectorRequirement) bool {
	return strings.HasPrefix(r.Key, v1alpha1.LabelPeerPrefix) && r.Operator == corev1.NodeSelectorOpDoesNotExist
}

// avoidedPeers returns the peers that Steer excluded for a pod.
func avoidedPeers(pod *corev1.Pod) []string {
	return strings.FieldsFunc(pod.Annotations[v1alpha1.AnnotationExcludedPeers], func(r rune) bool { return r == ',' })
}

// restrictionsChanged reports whether the data residency rules, the terms of peers or the network policies that cannot
// follow a pod have changed since it was steered.
func (s Set) restrictionsChanged(pod *corev1.Pod) bool {
	kept := s.WhyKept(pod) != ""
	if _, wasKept := pod.Labels[v1alpha1.LabelKeptAtHome]; wasKept {
		v := s.Volumes(pod)
		return !kept && !v.HomeOnly() && v.Constraint != volumes.Unknown
	}
	if !s.steerAllPods && pod.Annotations[v1alpha1.AnnotationPolicy]+pod.Annotations[v1alpha1.AnnotationPlacement] == "" &&
		len(avoidedPeers(pod)) == 0 {
		return false // the webhook would not steer a replacement pod either
	}
	if kept && s.mayOffload(pod, Steered{Policy: pod.Annotations[v1alpha1.AnnotationPolicy], Tolerations: pod.Spec.Tolerations}) {
		return true
	}

	return !slices.Equal(avoidedPeers(pod), s.forNewPod(pod).peersToAvoid(pod, pod.Spec.Tolerations))
}
