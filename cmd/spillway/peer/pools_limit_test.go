package peer

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestAdoptOrdinary_KeepsTheOptionsOfEachPool(t *testing.T) {
	p := &poolPlan{share: &v1alpha1.Share{Pools: []v1alpha1.SharedPool{{Name: "general", Grows: &v1alpha1.PoolGrowth{}}}}}
	limit := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")}

	got := p.adoptOrdinary([]poolOptions{{name: "general", upTo: limit}, {name: "gpu"}})
	if len(got) != 2 || got[0].name != "general" || got[0].upTo.Cpu().Value() != 4 || got[1].name != "gpu" {
		t.Errorf("got %+v, want general with its limit, and gpu", got)
	}
}
