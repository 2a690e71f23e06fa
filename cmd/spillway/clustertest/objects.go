package clustertest

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// RealNode returns a Ready Linux node with edits applied.
func RealNode(name string, edits ...func(*corev1.Node)) corev1.Node {
	node := corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{}},
		Status: corev1.NodeStatus{
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
			NodeInfo:   corev1.NodeSystemInfo{OperatingSystem: "linux", Architecture: "amd64", KernelVersion: "6.8.0-45-generic"},
		},
	}

	for _, edit := range edits {
		edit(&node)
	}
	return node
}

func Labelled(key, value string) func(*corev1.Node) {
	return func(n *corev1.Node) { n.Labels[key] = value }
}

func Kernel(version string) func(*corev1.Node) {
	return func(n *corev1.Node) { n.Status.NodeInfo.KernelVersion = version }
}

func NotReady(n *corev1.Node) { n.Status.Conditions[0].Status = corev1.ConditionFalse }

// Ago returns the time d before the fixed instant that test fixtures use as now.
func Ago(d time.Duration) metav1.Time { return metav1.NewTime(time.Unix(1_800_000_000, 0).Add(-d)) }

// Migrated returns a three-step Migration of web to cloud that is in its second step, with change applied.
func Migrated(change func(*v1alpha1.Migration)) *v1alpha1.Migration {
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web-to-cloud",
		CreationTimestamp: Ago(10 * time.Minute)}}
	m.Spec.To = v1alpha1.Destination{Peer: "cloud"}
	m.Spec.Steps = []int32{10, 50, 100}
	stepTime := Ago(time.Minute)
	m.Status = v1alpha1.MigrationStatus{Phase: v1alpha1.MigrationGating, Step: 2, Share: 50, StepTime: &stepTime,
		Message: "step 2 of 3 (50%): 6 of 6 pods are Ready in cloud, 13 of 13 in total; they soak for 1m0s",
		Detail:  "6 of 6 pods are Ready in cloud, 13 of 13 in total; they soak for 1m0s",
		Conditions: []metav1.Condition{{Type: v1alpha1.ConditionGateHolds, Status: metav1.ConditionTrue,
			Reason: "Holds", Message: "0 of 60 requests failed, p99 was 12ms"}},
		Workloads: []v1alpha1.MigratedWorkload{
			{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: "web"}, Replicas: 10, Moved: 5},
			{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "queue"}, From: "west", Replicas: 3, Moved: 1}}}

	change(m)
	return m
}

// ExportDelivery returns the condition with which the controller reports the delivery of a ServiceExport to one peer.
func ExportDelivery(peer, reason, message string) metav1.Condition {
	c := metav1.Condition{Type: v1alpha1.ConditionExportPeerPrefix + peer, Status: metav1.ConditionFalse, Reason: reason, Message: message}
	if reason == v1alpha1.ReasonExportDelivered {
		c.Status = metav1.ConditionTrue
	}
	return c
}
