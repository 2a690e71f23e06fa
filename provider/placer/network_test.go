package placer

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/provider/placement"
)

func TestHasAllReplicasReady_WithoutNetwork(t *testing.T) {
	pod := &corev1.Pod{Status: corev1.PodStatus{Conditions: []corev1.PodCondition{
		{Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: podstatus.ReasonNetworkUnavailable},
	}}}
	trimPod(pod)

	w := placement.Workload{Replicas: 1, Members: []placement.Member{{Pod: pod}}}
	if hasAllReplicasReady(w, false) {
		t.Error("a pod that serves does not wait for one without a network")
	}
	if !hasAllReplicasReady(w, true) {
		t.Error("a pod without a network waits for itself")
	}
}
