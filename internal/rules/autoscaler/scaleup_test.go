package autoscaler

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestScaleUpOf(t *testing.T) {
	for _, row := range []struct {
		reason, message string
		want            ScaleUp
	}{
		{"Nominated", "Pod should schedule on: nodeclaim/a", ScaleUpTriggered},
		{"TriggeredScaleUp", "pod triggered scale-up: [{burst 0->1 (max: 4)}]", ScaleUpTriggered},
		{"NotTriggerScaleUp", "pod didn't trigger scale-up: 1 max node group size reached", ScaleUpRefused},
		{"FailedScheduling", "Failed to schedule pod, all available instance types exceed limits for nodepool", ScaleUpRefused},
		{"FailedScheduling", "0/2 nodes are available: 2 Insufficient cpu.", ""},
	} {
		t.Run(row.reason, func(t *testing.T) {
			got := ScaleUpOf(&corev1.Event{Reason: row.reason, Message: row.message})
			if got != row.want || ParseScaleUp(string(got)+"0/2 nodes are available") != row.want {
				t.Errorf("%s %s: got %q, want %q", row.reason, row.message, got, row.want)
			}
		})
	}
}
