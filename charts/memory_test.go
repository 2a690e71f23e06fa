package charts

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/yaml"
)

// Each container derives GOMEMLIMIT from its memory limit, unless extraEnv sets it. Server-side apply rejects a
// duplicate name.
func TestGOMEMLIMIT(t *testing.T) {
	derived := []corev1.EnvVar{
		{Name: "MEMORY_LIMIT_MIB", ValueFrom: &corev1.EnvVarSource{
			ResourceFieldRef: &corev1.ResourceFieldSelector{Resource: "limits.memory", Divisor: resource.MustParse("1Mi")},
		}},
		{Name: "GOMEMLIMIT", Value: "$(MEMORY_LIMIT_MIB)000000"},
	}

	for name, row := range map[string]struct {
		extraEnv []any
		want     []corev1.EnvVar
	}{
		"by default": {[]any{}, derived},
		"with another variable": {[]any{map[string]any{"name": "TZ", "value": "UTC"}},
			append(slices.Clone(derived), corev1.EnvVar{Name: "TZ", Value: "UTC"})},
		"set by the user": {[]any{map[string]any{"name": "GOMEMLIMIT", "value": "off"}},
			[]corev1.EnvVar{{Name: "GOMEMLIMIT", Value: "off"}}},
	} {
		t.Run(name, func(t *testing.T) {
			manifests, err := Render(map[string]any{
				"controller": map[string]any{"extraEnv": row.extraEnv},
				"node":       map[string]any{"extraEnv": row.extraEnv},
				"logs":       map[string]any{"extraEnv": row.extraEnv, "enabled": true, "url": "http://logs.example:4318/v1/logs"},
			}, RenderOptions{})
			if err != nil {
				t.Fatal(err)
			}

			manifests = slices.DeleteFunc(manifests, func(m Manifest) bool { return m.Kind != "Deployment" && m.Kind != "DaemonSet" })
			if len(manifests) != 3 {
				t.Fatalf("got %d workloads, want the controller, the agent and the log collector", len(manifests))
			}

			for _, m := range manifests {
				var workload appsv1.Deployment // a DaemonSet has its pod template at the same path
				if err := yaml.Unmarshal([]byte(m.Text), &workload); err != nil {
					t.Fatal(err)
				}

				got := slices.DeleteFunc(workload.Spec.Template.Spec.Containers[0].Env, func(e corev1.EnvVar) bool {
					return e.ValueFrom != nil && e.ValueFrom.FieldRef != nil
				})
				if diff := cmp.Diff(row.want, got); diff != "" {
					t.Errorf("env of %s (-want +got):\n%s", m.Name, diff)
				}
			}
		})
	}
}
