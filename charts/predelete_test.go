package charts

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	"helm.sh/helm/v3/pkg/release"
	"helm.sh/helm/v3/pkg/releaseutil"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/pod-security-admission/api"
)

// preDeleteHooks renders the chart's pre-delete hooks, which Render leaves out.
func preDeleteHooks(t *testing.T, values map[string]any) []Manifest {
	t.Helper()
	c, err := Load()
	if err != nil {
		t.Fatal(err)
	}

	all, err := chartutil.ToRenderValues(c, values, chartutil.ReleaseOptions{Name: ReleaseName, Namespace: ReleaseNamespace}, nil)
	if err != nil {
		t.Fatal(err)
	}

	texts, err := engine.Render(c, all)
	if err != nil {
		t.Fatal(err)
	}

	delete(texts, "spillway/templates/NOTES.txt")
	hooks, _, err := releaseutil.SortManifests(texts, nil, releaseutil.InstallOrder)
	if err != nil {
		t.Fatal(err)
	}

	var out []Manifest
	for _, h := range hooks {
		if len(h.Events) != 1 || h.Events[0] != release.HookPreDelete {
			t.Errorf("%s %s is a hook for %v", h.Kind, h.Name, h.Events)
		}
		out = append(out, Manifest{Kind: h.Kind, Name: h.Name, Text: h.Manifest})
	}
	return out
}

// With every example, the hook's pod meets the restricted level and has the controller's image, credentials and
// placement.
func TestPreDelete_MatchesController(t *testing.T) {
	sets := examples(t)
	sets["reused values"] = map[string]any{"preDeleteHook": nil,
		"controller": map[string]any{"podSecurityContext": nil, "securityContext": nil}}
	sets["private registry and tainted nodes"] = map[string]any{
		"global": map[string]any{"imageRegistry": "mirror.example", "imagePullSecrets": []any{"mirror"}},
		"controller": map[string]any{
			"nodeSelector": map[string]any{"pool": "system"}, "tolerations": []any{map[string]any{"key": "system", "operator": "Exists"}},
		},
	}

	shared := func(s *corev1.PodSpec) []any {
		c := s.Containers[0]
		return []any{c.Image, c.ImagePullPolicy, c.SecurityContext, s.SecurityContext, s.ImagePullSecrets, s.ServiceAccountName,
			s.NodeSelector, s.Tolerations, s.Affinity.NodeAffinity, s.PriorityClassName}
	}

	for name, values := range sets {
		t.Run(name, func(t *testing.T) {
			all, err := Render(values, RenderOptions{})
			if err != nil {
				t.Fatal(err)
			}

			hooks := preDeleteHooks(t, values)
			_, controller := podTemplate(t, all, "Deployment")
			_, hook := podTemplate(t, hooks, "Job")
			if (controller == nil) != (hook == nil) {
				t.Fatalf("controller rendered: %t, hook rendered: %t", controller != nil, hook != nil)
			}
			if hook == nil {
				return
			}
			if diff := cmp.Diff(shared(controller), shared(hook)); diff != "" {
				t.Errorf("-controller +hook:\n%s", diff)
			}

			for _, v := range podSecurityViolations(t, hooks, "Job", api.LevelRestricted) {
				t.Errorf("the hook violates the restricted level: %s", v)
			}
		})
	}
}

func TestPreDelete_Disabled(t *testing.T) {
	for _, key := range []string{"preDeleteHook", "controller"} {
		t.Run(key, func(t *testing.T) {
			if hooks := preDeleteHooks(t, map[string]any{key: map[string]any{"enabled": false}}); len(hooks) > 0 {
				t.Errorf("%s.enabled=false leaves the hook %s", key, hooks[0].Name)
			}
		})
	}
}
