package gateways

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// A new leader gets the agents from a streaming list, which trims each object twice.
func TestTrimAgent_IsIdempotent(t *testing.T) {
	pod := &corev1.Pod{
		Spec:   corev1.PodSpec{NodeName: "a"},
		Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodScheduled}, {Type: corev1.PodReady, Status: corev1.ConditionTrue}}},
	}
	for i := range 2 {
		trimAgent(pod)
		if !isAgentReady(pod) || pod.Spec.NodeName != "a" {
			t.Fatalf("after %d calls, the agent is %+v", i+1, pod)
		}
	}
}
