package autoscaler

import (
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// AnnotationDoNotDisrupt keeps Karpenter from evicting a pod.
	AnnotationDoNotDisrupt = "karpenter.sh/do-not-disrupt"
	// AnnotationSafeToEvict tells the cluster autoscaler whether it may evict a pod to scale down a node.
	AnnotationSafeToEvict = "cluster-autoscaler.kubernetes.io/safe-to-evict"
	// annotationSafeVolumes lists the local volumes of a pod that do not keep its node.
	annotationSafeVolumes = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"

	// TaintDisrupted is on the nodes that Karpenter is about to drain.
	TaintDisrupted = "karpenter.sh/disrupted"
	// TaintToBeDeleted is on the nodes that the cluster autoscaler drains. Its value is the Unix time when it was added.
	TaintToBeDeleted = "ToBeDeletedByClusterAutoscaler"

	// StatusConfigMap exists in the cluster autoscaler's namespace, usually kube-system, while it runs with its default flags.
	StatusConfigMap = "cluster-autoscaler-status"
)

// IsDraining reports whether a node is cordoned, or has the taint with which an autoscaler begins to remove it.
func IsDraining(node *corev1.Node) bool {
	return node.Spec.Unschedulable || slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool {
		return t.Key == TaintDisrupted || t.Key == TaintToBeDeleted
	})
}

// DrainingSince returns the earliest time at which a draining node is known to have been draining, or now.
func DrainingSince(node *corev1.Node, now time.Time) time.Time {
	times := []time.Time{now}
	if node.DeletionTimestamp != nil { // Karpenter's taint has no time, but it drains only deleted nodes
		times = append(times, node.DeletionTimestamp.Time)
	}

	for _, t := range node.Spec.Taints {
		if seconds, err := strconv.ParseInt(t.Value, 10, 64); err == nil && t.Key == TaintToBeDeleted {
			times = append(times, time.Unix(seconds, 0))
		} else if t.Key == corev1.TaintNodeUnschedulable && t.TimeAdded != nil {
			times = append(times, t.TimeAdded.Time)
		}
	}
	return slices.MinFunc(times, time.Time.Compare)
}

// SafeToEvict returns the value of AnnotationSafeToEvict that makes the cluster autoscaler treat a copy of pod, such
// as its twin, like pod itself, although it does not know the kind of the copy's controller. The value is empty if the
// autoscaler's flags decide: by default it keeps the nodes of pods with local storage or with an unknown kind of
// controller.
func SafeToEvict(pod *corev1.Pod) string {
	if value, set := pod.Annotations[AnnotationSafeToEvict]; set && slices.Contains([]string{"true", "false", "on-completion"}, value) {
		return value
	}

	owner := metav1.GetControllerOfNoCopy(pod)
	switch {
	case owner == nil:
		return "false"
	case !slices.Contains([]string{"ReplicaSet", "ReplicationController", "StatefulSet", "Job"}, owner.Kind), hasLocalStorage(pod):
		return ""
	}
	return "true"
}

func hasLocalStorage(pod *corev1.Pod) bool {
	safe := strings.Split(pod.Annotations[annotationSafeVolumes], ",")
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return (v.HostPath != nil || (v.EmptyDir != nil && v.EmptyDir.Medium != corev1.StorageMediumMemory)) && !slices.Contains(safe, v.Name)
	})
}
