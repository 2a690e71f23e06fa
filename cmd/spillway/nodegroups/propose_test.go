package nodegroups

import (
	"maps"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func smallNode(name, key, value string) corev1.Node {
	return corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelArchStable: "amd64", key: value}},
		Status: corev1.NodeStatus{Allocatable: corev1.ResourceList{
			corev1.ResourceCPU: resource.MustParse("2"), corev1.ResourceMemory: resource.MustParse("8Gi"),
		}},
	}
}

func TestGroups_Autopilot(t *testing.T) {
	const label = "cloud.google.com/gke-nodepool"
	inv := Inventory{Nodes: []corev1.Node{smallNode("gk3-c-pool-1-a", label, "pool-1"), smallNode("gk3-c-nap-b", label, "nap")}}

	got := inv.Groups(nil, []string{"amd64"})
	if len(got) != 1 || got[0].Grows == nil || !maps.Equal(got[0].NodeSelector, map[string]string{corev1.LabelArchStable: "amd64"}) {
		t.Fatalf("got %+v, want one group that grows and selects no node pool", got)
	}
	if errs := v1alpha1.ValidatePools([]v1alpha1.SharedPool{got[0].SharedPool}); len(errs) > 0 {
		t.Error(errs)
	}
}

func TestGroups_NodePoolSize(t *testing.T) {
	const aws = "karpenter.k8s.aws/instance-"
	requires := func(key, operator, values string) string {
		return "template: {spec: {requirements: [{key: " + key + ", operator: " + operator + ", values: [" + values + "]}]}}"
	}

	for name, row := range map[string]struct {
		spec, cpu string
		guessed   bool
	}{
		"no bound":                   {"", "57", true},
		"a limit of CPU":             {"limits: {cpu: 20}", "14", true},
		"a limit of memory":          {"limits: {memory: 40Gi}", "7", true},
		"the usual categories":       {requires(aws+"category", "In", "c, m, r"), "57", true},
		"a family of small machines": {requires(aws+"family", "In", "t3"), "1800m", true},
		"no small sizes":             {requires(aws+"size", "NotIn", "nano, micro"), "57", true},
		"no large sizes":             {requires(aws+"size", "NotIn", "8xlarge, 16xlarge"), "1800m", true},
		"a minimum":                  {requires(aws+"cpu", "Gt", "'1'"), "57", true},
		"a maximum":                  {requires(aws+"cpu", "Lt", "'9'"), "7", false},
		"sizes":                      {requires(aws+"size", "In", "large, xlarge"), "3600m", false},
		"types":                      {requires(corev1.LabelInstanceTypeStable, "In", "m7i.large, m7i.4xlarge"), "14", false},
		"unknown types":              {requires(corev1.LabelInstanceTypeStable, "In", "cx22"), "1800m", true},
	} {
		t.Run(name, func(t *testing.T) {
			var pool nodePool
			if err := yaml.Unmarshal([]byte("{metadata: {name: web}, spec: {"+row.spec+"}}"), &pool); err != nil {
				t.Fatal(err)
			}
			inv := Inventory{Nodes: []corev1.Node{smallNode("a", labelNodePool, "web")}, nodePools: []nodePool{pool}}

			got := inv.Groups(nil, []string{"amd64"})[0]
			if got.Grows.NodeSize.Cpu().String() != row.cpu || slices.Contains(got.Guessed, "nodeSize") != row.guessed {
				t.Errorf("got %s CPUs and the guesses %v, want %s and %t", got.Grows.NodeSize.Cpu(), got.Guessed, row.cpu, row.guessed)
			}
		})
	}
}
