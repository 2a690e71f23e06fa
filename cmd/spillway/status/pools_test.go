package status

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// resources parses pairs of name and quantity.
func resources(pairs ...string) corev1.ResourceList {
	list := corev1.ResourceList{}
	for i := 0; i < len(pairs); i += 2 {
		list[corev1.ResourceName(pairs[i])] = resource.MustParse(pairs[i+1])
	}
	return list
}

// offeredPools returns a pool that grows, one that is exhausted, and one that is fixed.
func offeredPools() []v1alpha1.PoolStatus {
	spot := resources("cpu", "64", "memory", "256Gi", "pods", "640")
	return []v1alpha1.PoolStatus{
		{Name: "spot", Offer: spot, Capacity: v1alpha1.PoolCapacity{Nodes: 2, Grows: &v1alpha1.PoolGrowth{UpTo: spot}}},
		{Name: "gpu", Offer: resources("cpu", "8", "memory", "32Gi", "nvidia.com/gpu", "1", "pods", "110"),
			Capacity: v1alpha1.PoolCapacity{Nodes: 1, ExhaustedUntil: &metav1.Time{Time: time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)},
				Grows: &v1alpha1.PoolGrowth{UpTo: resources("cpu", "96", "memory", "384Gi", "nvidia.com/gpu", "8")}}},
		{Name: "arm", Offer: resources("cpu", "16", "memory", "64Gi"), Capacity: v1alpha1.PoolCapacity{Nodes: 4}},
	}
}

// poolPods returns pods that serve both as offloaded pods and as twins.
func poolPods() []corev1.Pod {
	pod := func(pool string, phase corev1.PodPhase, requests ...string) corev1.Pod {
		return corev1.Pod{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPool: pool}},
			Spec: corev1.PodSpec{NodeName: strings.TrimSuffix("spillway-cloud."+pool, ".spot"),
				Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: resources(requests...)}}}},
			Status: corev1.PodStatus{Phase: phase}}
	}

	return []corev1.Pod{
		pod("spot", corev1.PodRunning, "cpu", "6", "memory", "12Gi"), pod("spot", corev1.PodSucceeded, "cpu", "6"),
		pod("gpu", corev1.PodRunning, "cpu", "2", "nvidia.com/gpu", "1"), pod("gpu", corev1.PodPending, "cpu", "2", "nvidia.com/gpu", "1"),
		pod("old", corev1.PodRunning, "cpu", "500m"),
	}
}

func TestOverview_Pools(t *testing.T) {
	newNode := func(pool string) corev1.Node {
		return corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: strings.TrimSuffix("spillway-cloud."+pool, ".spot"),
			Labels: map[string]string{v1alpha1.LabelPool: pool}}}
	}
	nodes := []corev1.Node{newNode("old")}
	for i, pool := range offeredPools() {
		node := newNode(pool.Name)
		info := nodepool.Info{PoolCapacity: pool.Capacity, Order: i}
		node.Annotations = map[string]string{v1alpha1.AnnotationCapacity: info.Encode()}
		node.Status.Capacity = pool.Offer
		node.Status.Allocatable = pool.Offer
		node.Spec.Unschedulable = pool.Name == "arm"
		nodes = append(nodes, node)
	}

	ready := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}
	cloud := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}
	cloud.Status.Conditions = []metav1.Condition{ready, {Type: v1alpha1.ConditionPoolsOffered, Status: metav1.ConditionFalse,
		Reason: v1alpha1.ReasonUnknownPool, Message: "spec.borrow.pools names old, but the provider offers only spot, gpu, arm"}}
	home := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "home"}, Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{}},
		Status: v1alpha1.PeeringStatus{Conditions: []metav1.Condition{ready}, Offer: offeredPools()[0].Offer, Pools: offeredPools()}}
	rows := map[string]PeeringRow{
		"borrowed": newPeeringRow(cluster.KubeconfigRef{}, cloud, nodes, cluster.Pointers(poolPods()), nil),
		"shared":   newPeeringRow(cluster.KubeconfigRef{}, home, nil, nil, cluster.Pointers(poolPods())),
	}

	data, err := json.MarshalIndent(rows["borrowed"].BorrowedPools[1], "", "  ")
	if err != nil {
		t.Fatal(err)
	}

	got := map[string]string{"an exhausted pool as JSON": string(data)}
	for name, row := range rows {
		var text strings.Builder
		if err := (Overview{ControllerAlive: true, Peerings: []PeeringRow{row}}).print(&text, false); err != nil {
			t.Fatal(err)
		}
		got[name] = text.String()
	}
	golden.Compare(t, "pools", got)
}
