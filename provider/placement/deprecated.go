package placement

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// Deprecated: Use v1alpha1.PodConditionOffloaded.
	ConditionOffloaded corev1.PodConditionType = v1alpha1.PodConditionOffloaded
)
