package migration

import corev1 "k8s.io/api/core/v1"

type (
	// Deprecated: Use WorkloadPlacement.
	Wish = WorkloadPlacement
)

// Deprecated: Use PodSecurityViolations.
func Forbidden(level string, pod *corev1.Pod) string { return PodSecurityViolations(level, pod) }

// Deprecated: Use BelongsToCronJob.
func RunOf(pod *corev1.Pod, cronJob string) bool { return BelongsToCronJob(pod, cronJob) }
