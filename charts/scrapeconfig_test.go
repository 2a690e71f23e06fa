package charts

import (
	"cmp"
	"maps"
	"regexp"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"
)

// relabeling has the fields of a ScrapeConfig relabeling that the chart uses.
type relabeling struct {
	SourceLabels                            []string
	TargetLabel, Regex, Replacement, Action string
}

// apply relabels a target as Prometheus does. It returns false if the target is dropped.
func (r relabeling) apply(t *testing.T, labels map[string]string) bool {
	t.Helper()
	values := make([]string, 0, len(r.SourceLabels))
	for _, name := range r.SourceLabels {
		values = append(values, labels[name])
	}

	pattern := regexp.MustCompile("^(?s:" + cmp.Or(r.Regex, "(.*)") + ")$")
	value := strings.Join(values, ";")
	match := pattern.FindStringSubmatchIndex(value)
	switch cmp.Or(r.Action, "replace") {
	case "keep":
		return match != nil
	case "drop":
		return match == nil
	case "replace":
		if match != nil {
			labels[r.TargetLabel] = string(pattern.ExpandString(nil, cmp.Or(r.Replacement, "$1"), value, match))
		}
	default:
		t.Fatalf("unsupported action %s", r.Action)
	}

	return true
}

// Of the discovered nodes, only virtual nodes become targets, with the labels that kube-prometheus-stack gives
// kubelets.
func TestScrapeConfig(t *testing.T) {
	var object struct {
		Spec struct {
			Relabelings   []relabeling
			Authorization struct{ Credentials struct{ Name, Key string } }
		}
	}

	all, err := Render(parseValues(t,
		"metrics: {scrapeConfig: {enabled: true, relabelings: [{targetLabel: cluster, replacement: home}]}}"), RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	rendered := map[string]bool{}
	for _, m := range all {
		rendered[m.Kind+" "+m.Namespace+"/"+m.Name] = true
		if m.Kind == "ScrapeConfig" {
			if err := yaml.Unmarshal([]byte(m.Text), &object); err != nil {
				t.Fatal(err)
			}
		}
	}

	if secret := object.Spec.Authorization.Credentials.Name; !rendered["Secret "+ReleaseNamespace+"/"+secret] {
		t.Errorf("Secret %q is not rendered", secret)
	}

	const peer = "__meta_kubernetes_node_label_spillway_dev_peer"
	node := func(name, address string, extra map[string]string) map[string]string {
		labels := map[string]string{"__address__": address, "instance": name, "__metrics_path__": "/metrics",
			"__meta_kubernetes_node_name": name}
		maps.Copy(labels, extra)
		return labels
	}

	target := func(name, address string) map[string]string {
		return map[string]string{
			"__address__": address, "__metrics_path__": "/nodes/" + name + "/metrics/cadvisor",
			"instance": name, "node": name, "job": "kubelet", "metrics_path": "/metrics/cadvisor", "cluster": "home",
		}
	}

	for name, row := range map[string]struct{ discovered, want map[string]string }{
		"a virtual node": {
			node("spillway-cloud", "10.244.1.7:10350",
				map[string]string{peer: "cloud", "__meta_kubernetes_node_address_Hostname": "10.244.1.7"}),
			target("spillway-cloud", "10.244.1.7:10350"),
		},
		"the first virtual node": {
			node("spillway-cloud", "10.244.1.7:10250",
				map[string]string{peer: "cloud", "__meta_kubernetes_node_address_Hostname": "10.244.1.7"}),
			target("spillway-cloud", "10.244.1.7:10250"),
		},
		"a virtual node that the operator scrapes": {
			node("spillway-cloud", "10.244.1.7:10250",
				map[string]string{peer: "cloud", "__meta_kubernetes_node_address_InternalIP": "10.244.1.7"}), nil,
		},
		"a virtual node that the operator misses": {
			node("spillway-cloud", "[fd00::7]:10351",
				map[string]string{peer: "cloud", "__meta_kubernetes_node_address_InternalIP": "fd00::7"}),
			target("spillway-cloud", "[fd00::7]:10351"),
		},
		"a real node": {
			node("worker", "192.0.2.7:10250", map[string]string{"__meta_kubernetes_node_address_InternalIP": "192.0.2.7"}), nil,
		},
		"another virtual kubelet": {
			node("aci", "192.0.2.8:10250", map[string]string{"__meta_kubernetes_node_label_type": "virtual-kubelet"}), nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := row.discovered
			for _, step := range object.Spec.Relabelings {
				if !step.apply(t, got) {
					got = nil
					break
				}
			}

			maps.DeleteFunc(got, func(label, _ string) bool { return strings.HasPrefix(label, "__meta_") })
			if diff := gocmp.Diff(row.want, got); diff != "" {
				t.Errorf("the target (-want +got):\n%s", diff)
			}
		})
	}
}
