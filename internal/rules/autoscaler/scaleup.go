package autoscaler

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// ScaleUp is what an autoscaler has last said about an unschedulable pod. The value begins the message of the pod's
// Offloaded condition. The zero value means that it has said nothing.
type ScaleUp string

// Values of ScaleUp.
const (
	ScaleUpTriggered ScaleUp = "The autoscaler is adding a node. "
	ScaleUpRefused   ScaleUp = "The autoscaler cannot add a node. "
)

// ScaleUpOf returns what an Event of Karpenter or the cluster autoscaler says about its pod.
func ScaleUpOf(e *corev1.Event) ScaleUp {
	switch e.Reason {
	case "Nominated", "TriggeredScaleUp":
		return ScaleUpTriggered
	case "NotTriggerScaleUp", "FailedScaleUp":
		return ScaleUpRefused
	case "FailedScheduling": // the scheduler uses this reason too
		if strings.HasPrefix(e.Message, "Failed to schedule pod") {
			return ScaleUpRefused
		}
	}

	return ""
}

// ParseScaleUp returns the ScaleUp with which a message begins.
func ParseScaleUp(message string) ScaleUp {
	for _, s := range []ScaleUp{ScaleUpTriggered, ScaleUpRefused} {
		if strings.HasPrefix(message, string(s)) {
			return s
		}
	}
	return ""
}
