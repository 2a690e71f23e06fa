package informer

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/randfill"
)

func workloadPod(name, cpu string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, Labels: map[string]string{"app": "web"}},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Resources: corev1.ResourceRequirements{
			Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)},
		}}}},
	}
}

func sameMap(a, b any) bool { return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() }

func TestPodDeduplicator_SharesEqualParts(t *testing.T) {
	large := workloadPod("large-1", "1")
	large.Spec.Containers[0].Args = []string{strings.Repeat("x", maxDedupBytes)}
	for name, row := range map[string]struct {
		between, pod     *corev1.Pod
		labels, requests bool
	}{
		"a pod of the same workload":      {pod: workloadPod("web-2", "1"), labels: true, requests: true},
		"after a pod of another workload": {between: workloadPod("db-1", "2"), pod: workloadPod("web-2", "1"), labels: true, requests: true},
		"a resized pod":                   {pod: workloadPod("web-2", "2"), labels: true},
		"a pod of another workload":       {pod: workloadPod("db-1", "1"), requests: true},
		"after the limit":                 {between: large, pod: workloadPod("web-2", "1")},
	} {
		t.Run(name, func(t *testing.T) {
			var d PodDeduplicator
			first := workloadPod("web-1", "1")
			for _, pod := range []*corev1.Pod{first, row.between, row.pod} {
				if pod != nil {
					d.Dedup(pod)
				}
			}

			labels := sameMap(first.Labels, row.pod.Labels)
			requests := sameMap(first.Spec.Containers[0].Resources.Requests, row.pod.Spec.Containers[0].Resources.Requests)
			if labels != row.labels || requests != row.requests {
				t.Errorf("labels shared: %t, want %t; requests shared: %t, want %t", labels, row.labels, requests, row.requests)
			}
		})
	}
}

func TestPodDeduplicator_ChangesNoPod(t *testing.T) {
	fill := randfill.NewWithSeed(1).NilChance(0.3).NumElements(1, 2).MaxDepth(8).Funcs(
		func(s *string, c randfill.Continue) { *s = fmt.Sprint(c.Intn(2)) }, // so that the keys of different values collide
		func(q *resource.Quantity, c randfill.Continue) {
			*q = *resource.NewQuantity(c.Int63n(2), resource.DecimalSI)
		},
	)

	var d PodDeduplicator
	var got, want []*corev1.Pod
	for range 100 {
		var pod corev1.Pod
		fill.Fill(&pod)
		for range 2 {
			got = append(got, pod.DeepCopy())
			want = append(want, pod.DeepCopy())
			d.Dedup(got[len(got)-1])
		}
	}

	for i := range got {
		if !equality.Semantic.DeepEqual(want[i], got[i]) {
			t.Fatalf("pod %d has changed to %v, want %v", i, got[i], want[i])
		}
	}
}
