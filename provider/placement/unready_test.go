package placement

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestWhyNotReady(t *testing.T) {
	waitingStatus := func(reason, message string) corev1.PodStatus {
		return corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{
			{Name: "sidecar", Ready: true, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}},
			{Name: "app", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}}},
		}}
	}

	falseCondition := func(kind corev1.PodConditionType, reason, message string) corev1.PodStatus {
		return corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: kind, Status: corev1.ConditionFalse,
			Reason: reason, Message: message}}}
	}
	for name, row := range map[string]struct {
		status corev1.PodStatus
		want   string
	}{
		"Ready": {corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady,
			Status: corev1.ConditionTrue}}}, ""},
		"just created":               {corev1.PodStatus{}, ""},
		"being created":              {waitingStatus("ContainerCreating", ""), ""},
		"missing image":              {waitingStatus("ErrImagePull", "shop:9 not found"), "ErrImagePull: shop:9 not found"},
		"a reason without a message": {waitingStatus("CrashLoopBackOff", ""), "CrashLoopBackOff"},
		"a long message": {waitingStatus("ErrImagePull", strings.Repeat("ä", 1000)),
			"ErrImagePull: " + strings.Repeat("ä", 286) + "…"},
		"no node": {falseCondition(corev1.PodScheduled, corev1.PodReasonUnschedulable, "0/2 nodes"),
			"Unschedulable: 0/2 nodes"},
		"the peer refuses": {falseCondition(v1alpha1.PodConditionOffloaded, "RefusedByProvider", "exceeded quota"),
			"RefusedByProvider: exceeded quota"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := WhyNotReady(&corev1.Pod{Status: row.status}); got != row.want {
				t.Errorf("%s: %q, want %q", name, got, row.want)
			}
		})
	}
}
