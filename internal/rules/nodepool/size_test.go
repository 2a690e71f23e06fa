package nodepool

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
)

// resources parses a list such as "cpu=1 memory=1Gi".
func resources(s string) corev1.ResourceList {
	list := corev1.ResourceList{}
	for entry := range strings.FieldsSeq(s) {
		name, value, _ := strings.Cut(entry, "=")
		list[corev1.ResourceName(name)] = resource.MustParse(value)
	}
	return list
}

func TestSizeLabels(t *testing.T) {
	tooLong := "example.com/" + strings.Repeat("x", 60)
	got := SizeLabels(resources("cpu=1500m memory=1Ki nvidia.com/gpu=8 pods=110 ephemeral-storage=1Gi " + tooLong + "=1"))
	want := map[string]string{
		"max-pod.spillway.dev/cpu": "1500", "max-pod.spillway.dev/memory": "1024", "max-pod.spillway.dev/nvidia.com_gpu": "8",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("labels (-want +got):\n%s", diff)
	}

	got["team"] = "a"
	if diff := cmp.Diff(map[string]string{"team": "a"}, WithoutSizeLabels(got)); diff != "" || len(got) != 4 {
		t.Errorf("the argument has %d labels left; the result (-want +got):\n%s", len(got), diff)
	}
}

// TestSizeRequirements matches the requirements as the scheduler does.
func TestSizeRequirements(t *testing.T) {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: SizeLabels(resources("cpu=8 memory=32Gi nvidia.com/gpu=1"))}}
	for name, row := range map[string]struct {
		requests string
		fits     bool
	}{
		"a small pod":                        {"cpu=1m memory=1", true},
		"exactly the largest node":           {"cpu=8 memory=32Gi nvidia.com/gpu=1", true},
		"one millicore more":                 {"cpu=8001m memory=1Gi", false},
		"one device more":                    {"cpu=1 nvidia.com/gpu=2", false},
		"a device that the pool lacks":       {"cpu=1 amd.com/gpu=1", false},
		"none of a device that it lacks":     {"cpu=1 amd.com/gpu=0", true},
		"a resource that has no size labels": {"cpu=1 ephemeral-storage=1Ti", true},
	} {
		t.Run(name, func(t *testing.T) {
			selector, err := nodeaffinity.NewNodeSelector(&corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{
				{MatchExpressions: SizeRequirements(resources(row.requests))},
			}})
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if got := selector.Match(node); got != row.fits {
				t.Errorf("%s: fits is %t, want %t", name, got, row.fits)
			}
		})
	}
}
