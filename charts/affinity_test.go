package charts

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// renderPods returns the pod of each workload by name, with the log collector enabled and the same toleration for all
// components.
func renderPods(t *testing.T, values, toleration map[string]any) map[string]*corev1.PodSpec {
	t.Helper()
	for _, name := range []string{"controller", "node", "logs"} {
		component, ok := values[name].(map[string]any)
		if !ok {
			component = map[string]any{}
		}

		component["tolerations"] = []any{toleration}
		if name == "logs" {
			component["enabled"] = true
			component["url"] = "http://logs.example/v1/logs"
		}

		delete(component, "kubelet") // the log collector needs it enabled
		values[name] = component
	}

	all, err := Render(values, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	all = append(all, Manifest{Kind: "Job", Name: "pre-delete", Text: renderInCluster(t, values)["spillway/templates/predelete.yaml"]})
	pods := map[string]*corev1.PodSpec{}
	for _, m := range all {
		if slices.Contains([]string{"Deployment", "DaemonSet", "Job"}, m.Kind) {
			_, pods[m.Name] = podTemplate(t, []Manifest{m}, m.Kind)
		}
	}
	return pods
}

func nodeAffinityKeys(pod *corev1.PodSpec) (keys []string) {
	for _, term := range pod.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
		for _, expression := range term.MatchExpressions {
			keys = append(keys, expression.Key)
		}
	}
	return keys
}

func TestAffinity_KeepsPodsOffVirtualNodes(t *testing.T) {
	for name, row := range map[string]struct {
		mode       any
		toleration map[string]any
	}{
		"by default":                   {"Always", map[string]any{"key": "pool", "operator": "Exists"}},
		"values of an earlier version": {nil, map[string]any{"key": "pool", "operator": "Exists"}},
		"every taint":                  {"IfTolerated", map[string]any{"operator": "Exists"}},
		"every NoSchedule taint":       {"IfTolerated", map[string]any{"key": "", "operator": "Exists", "effect": "NoSchedule"}},
		"every peer":                   {"IfTolerated", map[string]any{"key": "spillway.dev/virtual-node", "operator": "Exists"}},
		"one peer":                     {"IfTolerated", map[string]any{"key": "spillway.dev/virtual-node", "value": "cloud"}},
	} {
		t.Run(name, func(t *testing.T) {
			pods := renderPods(t, map[string]any{"virtualNodeAffinity": row.mode}, row.toleration)
			if len(pods) != 4 {
				t.Errorf("%d workloads, want 4", len(pods))
			}
			for name, pod := range pods {
				if !slices.Contains(nodeAffinityKeys(pod), "type") {
					t.Errorf("%s has no affinity against virtual nodes", name)
				}
			}
		})
	}
}

// GKE Autopilot admits a fixed list of keys in affinities.
func TestAffinity_Autopilot(t *testing.T) {
	for _, toleration := range []map[string]any{{"key": "cloud.google.com/gke-spot", "operator": "Exists"},
		{"operator": "Exists", "effect": "NoExecute"}} {
		pods := renderPods(t, readValues(t, "examples/gke-autopilot.yaml"), toleration)
		if len(pods) != 3 {
			t.Errorf("%d workloads, want 3", len(pods))
		}

		for name, pod := range pods {
			if keys := nodeAffinityKeys(pod); !slices.Equal(keys, []string{corev1.LabelOSStable}) {
				t.Errorf("%s has a node affinity with the keys %q", name, keys)
			}
			if pod.Affinity.PodAffinity.Size()+pod.Affinity.PodAntiAffinity.Size() > 0 {
				t.Errorf("%s has a pod affinity: %v", name, pod.Affinity)
			}
		}
	}
}
