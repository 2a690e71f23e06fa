// Package podview describes pods for `spillway status`, `explain`, `audit`, `cost` and the dashboard: their workload,
// their status, and the peer that they run in. It needs no permission beyond reading the pods of one namespace.
package podview

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Controller returns the pod's Deployment, or else its controller, or else empty strings.
func Controller(pod *corev1.Pod) (kind, name string) {
	hash := pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		kind = owner.Kind
		name = owner.Name
	}

	var moving placement.Moving // a pod that is being replaced is detached from its ReplicaSet
	if text := pod.Annotations[v1alpha1.AnnotationMoving]; text != "" && json.Unmarshal([]byte(text), &moving) == nil && moving.Controller != "" {
		kind = "ReplicaSet"
		name = moving.Controller
		hash = moving.Hash
	}
	if deployment, found := strings.CutSuffix(name, "-"+hash); found && kind == "ReplicaSet" {
		return "Deployment", deployment
	}
	return kind, name
}

// Status returns the pod's phase, or a more specific reason.
func Status(pod *corev1.Pod) string {
	if pod.DeletionTimestamp != nil {
		return "Terminating"
	}

	for _, c := range pod.Status.Conditions {
		if (c.Type == corev1.PodScheduled || c.Type == v1alpha1.PodConditionOffloaded) && c.Status == corev1.ConditionFalse && c.Reason != "" {
			if c.Reason == v1alpha1.ReasonTwinCannotStart {
				reason, _, _ := strings.Cut(c.Message, ":") // that of the kubelet
				return reason
			}
			return c.Reason
		}
	}

	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if waiting := c.State.Waiting; waiting != nil && waiting.Reason != "" {
			return waiting.Reason
		}
	}
	return cmp.Or(pod.Status.Reason, string(pod.Status.Phase), string(corev1.PodPending))
}

// IsFailing reports whether a pod is refused by its peer, or its containers cannot start. Waiting for a node
// is normal while a pool grows.
func IsFailing(pod *corev1.Pod) bool {
	switch Status(pod) {
	case "CrashLoopBackOff", "ImagePullBackOff", "ErrImagePull", "InvalidImageName", "CreateContainerConfigError", "CreateContainerError":
		return true
	case v1alpha1.ReasonTwinUnschedulable, "Terminating":
		return false
	}
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == v1alpha1.PodConditionOffloaded && c.Status == corev1.ConditionFalse
	})
}
