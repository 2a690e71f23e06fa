package charts

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

const allMonitoringValues = `
metrics:
  serviceMonitor: {enabled: true, interval: 15s, labels: {release: prometheus}}
  podMonitor: {enabled: true, labels: {release: prometheus}}
  scrapeConfig: {enabled: true, labels: {release: prometheus}}
  prometheusRule: {enabled: true}
  dashboard: {enabled: true, annotations: {grafana_folder: Spillway}}
`

// Alerts and the dashboard are rendered verbatim: Helm must not expand their template braces.
func TestMonitoring_Objects(t *testing.T) {
	values := map[string]any{}
	if err := yaml.Unmarshal([]byte(allMonitoringValues), &values); err != nil {
		t.Fatal(err)
	}

	all, err := Render(values, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	found := map[string]map[string]any{}
	for _, m := range all {
		var o map[string]any
		if err := yaml.Unmarshal([]byte(m.Text), &o); err != nil {
			t.Fatalf("%s: %v", m.Path, err)
		}
		found[m.Kind+"/"+m.Name] = o
	}

	for _, name := range []string{"ServiceMonitor/spillway-controller", "PodMonitor/spillway-node",
		"ScrapeConfig/spillway-kubelet", "PrometheusRule/spillway", "ConfigMap/spillway-dashboard"} {
		if found[name] == nil {
			t.Errorf("no %s", name)
		}
	}

	rule, err := json.Marshal(found["PrometheusRule/spillway"]["spec"])
	if err != nil || !strings.Contains(string(rule), "{{ $labels.peer }}") {
		t.Errorf("alerts %s (error %v), want unexpanded Prometheus templates", rule, err)
	}

	data, _ := found["ConfigMap/spillway-dashboard"]["data"].(map[string]any)
	text, _ := data["spillway.json"].(string)
	if !json.Valid([]byte(text)) || !strings.Contains(text, "{{peer}}") {
		t.Errorf("the dashboard is not valid JSON with legend templates: %.200s", text)
	}
}

// Not every cluster has the Prometheus operator's CRDs.
func TestMonitoring_OffByDefault(t *testing.T) {
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if strings.HasPrefix(m.APIVersion, "monitoring.coreos.com/") || m.Name == "spillway-dashboard" {
			t.Errorf("%s %s is rendered by default", m.Kind, m.Name)
		}
	}
}

// With arbitraryFSAccessThroughSMs.deny, the Prometheus operator rejects a monitor that names a file.
func TestMonitoring_TokensComeFromSecrets(t *testing.T) {
	for value, kind := range map[string]string{"serviceMonitor": "ServiceMonitor", "podMonitor": "PodMonitor",
		"scrapeConfig": "ScrapeConfig"} {
		t.Run(kind, func(t *testing.T) {
			all, err := Render(map[string]any{"metrics": map[string]any{"access": "Authorized",
				value: map[string]any{"enabled": true}}}, RenderOptions{})
			if err != nil {
				t.Fatal(err)
			}

			var monitor Manifest
			texts := map[string]string{}
			for _, m := range all {
				texts[m.Kind+"/"+m.Namespace+"/"+m.Name] = m.Text
				if m.Kind == kind {
					monitor = m
				}
			}

			secret := regexp.MustCompile(`credentials: \{name: (\S+), key: token\}`).FindStringSubmatch(monitor.Text)
			if secret == nil || strings.Contains(monitor.Text, "File:") {
				t.Fatalf("want a Secret and no file:\n%s", monitor.Text)
			}

			name := secret[1]
			namespace := monitor.Namespace
			for key, want := range map[string]string{
				"Secret/" + namespace + "/" + name:         "kubernetes.io/service-account.name: " + name,
				"ServiceAccount/" + namespace + "/" + name: name,
				"ClusterRoleBinding//" + name:              "name: " + name + "\n    namespace: " + namespace,
				"ClusterRole//" + name:                     "/metrics]",
			} {
				if !strings.Contains(texts[key], want) {
					t.Errorf("%s lacks %q:\n%s", key, want, texts[key])
				}
			}
		})
	}
}
