package placement

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// Deprecated: Use v1alpha1.PodConditionOffloaded.
	ConditionOffloaded corev1.PodConditionType = v1alpha1.PodConditionOffloaded
)

type (
	// Deprecated: Use BurstAttempt.
	Sent = BurstAttempt
	// Deprecated: Use DesiredPlacement.
	Wish = DesiredPlacement
)

// Deprecated: Use MatchingPDBs.
func BudgetsOver(budgets []policyv1.PodDisruptionBudget, podLabels map[string]string) []string {
	return MatchingPDBs(budgets, podLabels)
}

// Deprecated: Use IsInactive.
func Ended(pod *corev1.Pod) bool { return IsInactive(pod) }

// Deprecated: Use CleanupMoves.
func Leftovers(w Workload, now time.Time) []Move { return CleanupMoves(w, now) }

// Deprecated: Use QuotaShortfall.
func QuotaShort(quotas []corev1.ResourceQuota, spec *corev1.PodSpec) string {
	return QuotaShortfall(quotas, spec)
}

// Deprecated: Use WhyWorkloadNotReady.
func WhyLate(w Workload, place string, now time.Time) string {
	return WhyWorkloadNotReady(w, place, now)
}
