package policy

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// sizeRequirements returns the requirements that match the virtual nodes of pools with a node large enough for the pod.
func sizeRequirements(pod *corev1.Pod) []corev1.NodeSelectorRequirement {
	return nodepool.SizeRequirements(resource.PodRequests(pod, resource.PodResourcesOptions{}))
}

// requireSize adds size requirements to the terms that select virtual nodes, in place. It replaces those that a copy of
// a steered pod already has. Other terms are unchanged, because local nodes have no size labels.
func requireSize(affinity *corev1.Affinity, size []corev1.NodeSelectorRequirement) {
	terms := requiredNodeTerms(affinity)
	for i := range terms {
		all := terms[i].MatchExpressions
		present := without(all, func(r corev1.NodeSelectorRequirement) bool { return !isSizeRequirement(r) })
		if slices.ContainsFunc(all, selectsVirtualNodes) && !apiequality.Semantic.DeepEqual(present, size) {
			terms[i].MatchExpressions = append(without(all, isSizeRequirement), size...)
		}
	}
}

// PeerAffinity returns the affinity for a gated pod that is sent to all pools of a peer. It excludes the pools in which
// the pod fits no node.
func PeerAffinity(pod *corev1.Pod) *corev1.Affinity {
	size := sizeRequirements(pod)
	if len(size) == 0 {
		return pod.Spec.Affinity.DeepCopy()
	}
	term := anyPeerTerm()
	term.MatchExpressions = append(term.MatchExpressions, size...)
	return requireAnyOf(pod.Spec.Affinity.DeepCopy(), []corev1.NodeSelectorTerm{term})
}

func isSizeRequirement(r corev1.NodeSelectorRequirement) bool { return nodepool.IsSizeLabel(r.Key) }

func selectsVirtualNodes(r corev1.NodeSelectorRequirement) bool {
	return r.Key == v1alpha1.LabelPeer && (r.Operator == corev1.NodeSelectorOpIn || r.Operator == corev1.NodeSelectorOpExists)
}

// without returns a copy of list without the requirements for which drop is true.
func without(list []corev1.NodeSelectorRequirement, drop func(corev1.NodeSelectorRequirement) bool) []corev1.NodeSelectorRequirement {
	return slices.DeleteFunc(slices.Clone(list), drop)
}

// hasSuffix reports whether list ends with the requirements of term.
func hasSuffix(list []corev1.NodeSelectorRequirement, term corev1.NodeSelectorTerm) bool {
	start := len(list) - len(term.MatchExpressions)
	return start >= 0 && apiequality.Semantic.DeepEqual(list[start:], term.MatchExpressions)
}
