package policy

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type (
	// Deprecated: Use PeerMatch.
	Chosen = PeerMatch
	// Deprecated: Use MigrationPlacement.
	Course = MigrationPlacement
	// Deprecated: Use Partition.
	Need = Partition
	// Deprecated: Use VirtualNode.
	Place = VirtualNode
)

// Deprecated: Use YieldsToPolicy.
func (c MigrationPlacement) Over() bool { return c.YieldsToPolicy() }

// Deprecated: Use SameMigrationPlacement.
func SameCourse(a, b *v1alpha1.Migration) bool { return SameMigrationPlacement(a, b) }

// Deprecated: Use BurstPolicies.
func (s Set) Bursts() []*v1alpha1.OffloadPolicy { return s.BurstPolicies() }

// Deprecated: Use MatchingPeers.
func (s Set) Chosen(name string, places []VirtualNode) []PeerMatch {
	return s.MatchingPeers(name, places)
}

// Deprecated: Use ClosedReason.
func (s Set) Closed(namespace *corev1.Namespace) string { return s.ClosedReason(namespace) }

// Deprecated: Use MigrationPlacement.
func (s Set) Course(pod metav1.Object) (MigrationPlacement, bool) { return s.MigrationPlacement(pod) }

// Deprecated: Use Evaluate.
func (s Set) Judge(namespace *corev1.Namespace, pod metav1.Object, node VirtualNode) Verdict {
	return s.Evaluate(namespace, pod, node)
}

// Deprecated: Use EvaluatePolicies.
func (s Set) JudgeByPolicies(namespace *corev1.Namespace, pod metav1.Object, node VirtualNode) Verdict {
	return s.EvaluatePolicies(namespace, pod, node)
}

// Deprecated: Use Partitions.
func (s Set) Needs(includeRest bool) []Partition { return s.Partitions(includeRest) }

// Deprecated: Use NonBurstPolicies.
func (s Set) Others() []*v1alpha1.OffloadPolicy { return s.NonBurstPolicies() }

// Deprecated: Use SharesServices.
func (s Set) Serves(namespace *corev1.Namespace) bool { return s.SharesServices(namespace) }

// Deprecated: Use UnreadablePolicies.
func (s Set) Unread(podLabels map[string]string) []string { return s.UnreadablePolicies(podLabels) }

// Deprecated: Use HomeAffinity.
func StayHome(pod *corev1.Pod) *corev1.Affinity { return HomeAffinity(pod) }
