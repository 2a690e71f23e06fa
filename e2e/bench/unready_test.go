//go:build linux

package main

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestDescribeUnreadyPods(t *testing.T) {
	pod := func(name, load string, condition corev1.PodCondition) *corev1.Pod {
		return &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "bench", Name: name, Labels: map[string]string{labelLoad: load}},
			Status:     corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{condition}},
		}
	}

	unschedulable := corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: "Unschedulable", Message: "full"}
	client := fake.NewClientset(
		pod("ready", loadAlways, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue}),
		pod("stuck", loadAlways, unschedulable),
		pod("of-another-load", loadPlain, unschedulable),
		&corev1.Event{ObjectMeta: metav1.ObjectMeta{Namespace: "bench", Name: "stuck.1"}, Reason: "FailedScheduling", Message: "no node"},
	)

	const want = `
pod bench/stuck is Pending on node ""
  PodScheduled=False Unschedulable full
  Event FailedScheduling: no node`
	if diff := cmp.Diff(want, describeUnreadyPods(t.Context(), client, loadAlways)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
