package policy

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// policyPropagationDelay is how long after a policy change a new pod may still be steered by the old policy. The
// webhook's cache lags, and API timestamps have a resolution of one second.
const policyPropagationDelay = 2 * time.Second

// Outdated reports whether an unscheduled pod has constraints from a policy or a Migration that has since changed or no
// longer governs it. Such constraints cannot be removed from a pod. A pod that nothing steered, or that a Migration
// governs, is outdated only if the data residency rules have changed.
func (s Set) Outdated(pod *corev1.Pod) bool {
	if IsMover(pod) {
		return false
	}
	if !hasAssignedNode(pod) && (s.forPod(pod).restrictionsChanged(pod) || s.LostMigration(pod)) {
		return true
	}

	steeredBy := pod.Annotations[v1alpha1.AnnotationPolicy]
	if _, migrates := s.MigrationPlacement(pod); steeredBy == "" || migrates || hasAssignedNode(pod) || s.formerRuleFor(pod.Labels) != nil {
		return false
	}

	r := s.ruleFor(pod.Labels)
	if r == nil || r.policy.Name != steeredBy {
		return true
	}
	return !pod.CreationTimestamp.After(r.lastModified().Add(policyPropagationDelay)) && !r.steersSame(pod)
}

// LostMigration reports whether an unscheduled pod is restricted to the place of a Migration that no longer exists. A
// pod whose volumes decide its place is not, because its replacement would wait for the same one.
func (s Set) LostMigration(pod *corev1.Pod) bool {
	// The annotation is the only record of what has placed a pod.
	placed := strings.HasPrefix(pod.Annotations[v1alpha1.AnnotationPlacement], v1alpha1.MigrationKind+" ")
	if !placed || hasAssignedNode(pod) || s.unknown.Policies || s.Migration(pod) != nil {
		return false
	}
	if v, follows := s.FollowsVolumes(pod); follows || v.Peer != "" {
		return false
	}

	return pod.Spec.NodeSelector[v1alpha1.LabelPeer] != "" || slices.ContainsFunc(policyRequirements(pod), namesPeer)
}

// MissedPolicy reports whether an unschedulable pod was created without the policy that would now allow it in peers.
// A policy with when: Burst needs no new pod, because the placer adds its tolerations later.
func (s Set) MissedPolicy(pod *corev1.Pod) bool {
	scheduled := podstatus.Condition(pod, corev1.PodScheduled)
	if scheduled == nil || scheduled.Reason != corev1.PodReasonUnschedulable {
		return false
	}
	if pod.Annotations[v1alpha1.AnnotationPolicy] != "" || slices.ContainsFunc(pod.Spec.Tolerations, toleratesAllPeers) {
		return false
	}

	steered, _ := s.Steer(pod)
	return steered.Policy != "" && s.For(pod.Labels).Spec.When != v1alpha1.OffloadBurst &&
		slices.ContainsFunc(steered.Tolerations, toleratesAllPeers)
}

func namesPeer(term []corev1.NodeSelectorRequirement) bool {
	return slices.ContainsFunc(term, func(e corev1.NodeSelectorRequirement) bool { return e.Key == v1alpha1.LabelPeer })
}

// lastModified returns the time of the last write to the policy, excluding its status.
func (r *rule) lastModified() time.Time {
	var last time.Time
	for _, e := range r.policy.ManagedFields {
		if e.Subresource == "" && e.Time != nil && e.Time.After(last) {
			last = e.Time.Time
		}
	}
	return last
}

// steersSame reports whether the current policy would add the constraints that the pod got when it was created.
func (r *rule) steersSame(pod *corev1.Pod) bool {
	blank := &corev1.Pod{} // steering an empty pod yields only the policy's constraints
	if r.isNever() && slices.ContainsFunc(pod.Spec.Tolerations, toleratesVirtualNodes) {
		blank.Spec.Tolerations = pod.Spec.Tolerations
	}

	current, _ := r.steer(blank)
	if slices.ContainsFunc(current.Tolerations, toleratesAllPeers) && !slices.ContainsFunc(pod.Spec.Tolerations, toleratesAllPeers) {
		return false
	}

	wanted := requiredNodeTerms(current.Affinity)
	terms := policyRequirements(pod)
	if len(wanted) > 0 {
		return len(terms) > 0 && allEndWith(terms, wanted...)
	}

	// A pod that may run anywhere has terms for both sides only to carry its size requirements.
	anywhere := allEndWith(terms, anyPeerTerm(), homeTerm()) && !allEndWith(terms, anyPeerTerm()) && !allEndWith(terms, homeTerm())
	return anywhere || !slices.ContainsFunc(terms, namesPeer)
}

// policyRequirements returns the requirements of each of a pod's required terms, without those that do not depend on
// its policy: the ones for its size and for data residency.
func policyRequirements(pod *corev1.Pod) (terms [][]corev1.NodeSelectorRequirement) {
	avoided := avoidedPeers(pod)
	for _, term := range requiredNodeTerms(pod.Spec.Affinity) {
		terms = append(terms, without(term.MatchExpressions, func(e corev1.NodeSelectorRequirement) bool {
			peer, isPeerLabel := strings.CutPrefix(e.Key, v1alpha1.LabelPeerPrefix)
			return isSizeRequirement(e) || (isPeerLabel && slices.Contains(avoided, peer))
		}))
	}
	return terms
}

// allEndWith reports whether each of terms ends with one of the suffixes.
func allEndWith(terms [][]corev1.NodeSelectorRequirement, suffixes ...corev1.NodeSelectorTerm) bool {
	for _, term := range terms {
		if !slices.ContainsFunc(suffixes, func(suffix corev1.NodeSelectorTerm) bool { return hasSuffix(term, suffix) }) {
			return false
		}
	}
	return true
}

// requiredNodeTerms returns the terms of the required node affinity.
func requiredNodeTerms(affinity *corev1.Affinity) []corev1.NodeSelectorTerm {
	if affinity == nil || affinity.NodeAffinity == nil || affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return nil
	}
	return affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
}
