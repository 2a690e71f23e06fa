package peerings

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCondition_IgnoresOldGeneration(t *testing.T) {
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Generation: 2}}
	p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, ObservedGeneration: 1}}
	if IsConditionTrue(p, v1alpha1.ConditionReady) {
		t.Error("a condition of an older generation is treated as True")
	}
	p.Status.Conditions[0].ObservedGeneration = 2
	if !IsConditionTrue(p, v1alpha1.ConditionReady) {
		t.Error("a condition of the current generation is ignored")
	}
}
