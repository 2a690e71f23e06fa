package podview

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// IsSimulated reports whether a pod's node only pretends to run it, as those of kwok do. A kubelet reports the ID of
// every running container.
func IsSimulated(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool {
		return c.State.Running != nil && c.ContainerID == ""
	})
}
