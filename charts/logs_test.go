package charts

import (
	"slices"
	"strings"
	"testing"

	"k8s.io/pod-security-admission/api"
)

// The log collector is rendered only if enabled, and meets the restricted Pod Security level.
func TestLogs(t *testing.T) {
	renderCollector := func(values map[string]any) (all []Manifest) {
		t.Helper()
		rendered, err := Render(values, RenderOptions{})
		if err != nil {
			t.Fatal(err)
		}

		for _, m := range rendered {
			if strings.Contains(m.Text, "app.kubernetes.io/component: logs") {
				all = append(all, m)
			}
		}
		return all
	}

	if all := renderCollector(nil); len(all) > 0 {
		t.Errorf("%d objects without logs.enabled", len(all))
	}

	all := renderCollector(map[string]any{"logs": map[string]any{"enabled": true, "url": "https://store/v1/logs",
		"headersSecret": "store", "caSecret": "authority"}})
	for _, v := range podSecurityViolations(t, all, "Deployment", api.LevelRestricted) {
		t.Errorf("the collector violates the restricted level: %s", v)
	}

	_, spec := podTemplate(t, all, "Deployment")
	if spec == nil {
		t.Fatal("no Deployment")
	}

	for _, want := range []string{"--url=https://store/v1/logs", "--headers-dir=/etc/spillway/headers",
		"--ca-file=/etc/spillway/ca/ca.crt"} {
		if !slices.Contains(spec.Containers[0].Args, want) {
			t.Errorf("no %s in %q", want, spec.Containers[0].Args)
		}
	}

	if len(spec.Volumes) != 2 || len(spec.Containers[0].VolumeMounts) != 2 {
		t.Errorf("volumes %v, mounted %v", spec.Volumes, spec.Containers[0].VolumeMounts)
	}
	if spec.Containers[0].Resources.Limits.Memory().IsZero() {
		t.Error("no memory limit")
	}

	withoutKubeletAPI := map[string]any{"logs": map[string]any{"enabled": true, "url": "https://store"},
		"controller": map[string]any{"kubelet": map[string]any{"enabled": false}}}
	if _, err := Render(withoutKubeletAPI, RenderOptions{}); err == nil ||
		!strings.Contains(err.Error(), "logs.enabled needs controller.kubelet.enabled") {
		t.Errorf("without the kubelet API: %v", err)
	}
}
