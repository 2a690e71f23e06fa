package translate

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
)

func TestTwin_NodeRequirements(t *testing.T) {
	const (
		capacityType = "karpenter.sh/capacity-type"
		instanceType = corev1.LabelInstanceTypeStable
	)
	nodes := []map[string]string{
		{"pool": "a", capacityType: "spot", instanceType: "c4", "env": "cloud"},
		{"pool": "a", capacityType: "on-demand", instanceType: "c8", "env": "cloud", "disk": "nvme"},
		{"pool": "b", capacityType: "on-demand", instanceType: "c8"},
	}

	terms := nodepool.Terms{LabelDigests: nodepool.LabelDigests(nodes[:2])}
	env := Env{NodeName: "spillway-cloud", Terms: Terms{Nodes: map[string]string{"pool": "a"}}, Pool: Pool{Name: "a", Grows: true},
		NodeLabels:   labels.Set{"env": "prod", "disk": "nvme", instanceType: "c8", "spillway.dev/peer": "cloud"},
		PoolHasLabel: func(key string, values []string) bool { return terms.HasLabel(key, values, true) }}
	required := func(terms string) string {
		return "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [" + terms + "]}}}"
	}
	const noSpot = "{matchExpressions: [{key: " + capacityType + ", operator: NotIn, values: [spot]}]}"
	for name, row := range map[string]struct{ spec, want string }{ // want has the indexes of the nodes that match
		"no requirement":            {"", "01"},
		"never spot":                {required(noSpot), "1"},
		"a label must be absent":    {required("{matchExpressions: [{key: disk, operator: DoesNotExist}]}"), "0"},
		"an instance type":          {"nodeSelector: {" + instanceType + ": c8}", "1"},
		"one that no node has yet":  {"nodeSelector: {" + instanceType + ": c16}", ""},
		"a label of some nodes":     {"nodeSelector: {disk: nvme}", "1"},
		"any value of it":           {required("{matchExpressions: [{key: disk, operator: Exists}]}"), "1"},
		"only on the virtual node":  {"nodeSelector: {env: prod, spillway.dev/peer: cloud}", "01"},
		"a host at home":            {required("{matchExpressions: [{key: kubernetes.io/hostname, operator: NotIn, values: [x]}]}"), "01"},
		"a term for home":           {required("{matchExpressions: [{key: site, operator: In, values: [home]}]}, " + noSpot), "1"},
		"a term for another peer":   {required("{matchExpressions: [{key: spillway.dev/peer, operator: In, values: [west]}]}, " + noSpot), "1"},
		"a term for a node at home": {required("{matchFields: [{key: metadata.name, operator: In, values: [own]}]}, " + noSpot), "1"},
		"a term for this peer":      {required("{matchExpressions: [{key: env, operator: In, values: [prod]}]}, " + noSpot), "01"},
		"it cannot widen the pool":  {"nodeSelector: {pool: b}", "01"},
	} {
		t.Run(name, func(t *testing.T) {
			var local corev1.Pod
			if err := yaml.UnmarshalStrict([]byte("{"+row.spec+"}"), &local.Spec); err != nil {
				t.Fatal(err)
			}

			twin := Twin(&local, env)
			got := ""
			for i, labels := range nodes {
				if ok, _ := nodeaffinity.GetRequiredNodeAffinity(twin).Match(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: labels}}); ok {
					got += string(rune('0' + i))
				}
			}

			if got != row.want {
				t.Errorf("%s: the twin fits the nodes %q, want %q: %v", name, got, row.want, twin.Spec.Affinity)
			}
		})
	}
}
