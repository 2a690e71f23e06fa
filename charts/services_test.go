package charts

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"
)

// RBAC and ports for exported Services are rendered only if enabled.
func TestServices_Enabled(t *testing.T) {
	rbac := "dnsendpoints"
	health := []string{"--services-address=:9642", "{name: services, containerPort: 9642}",
		"{port: 9642, protocol: TCP}", "name: spillway-services\n"}
	for name, row := range map[string]struct {
		services     map[string]any
		rbac, health bool
	}{
		"defaults": {nil, false, false},
		"enabled":  {map[string]any{"enabled": true}, true, false},
		"enabled with health checks": {map[string]any{"enabled": true,
			"health": map[string]any{"enabled": true, "type": "LoadBalancer"}}, true, true},
		"health checks without services": {map[string]any{"health": map[string]any{"enabled": true}}, false, false},
		"values of an earlier version":   {map[string]any{"enabled": true, "health": nil}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			all, err := Render(map[string]any{"services": row.services}, RenderOptions{})
			if err != nil {
				t.Fatal(err)
			}

			text := string(Join(all))
			if got := strings.Contains(text, rbac); got != row.rbac {
				t.Errorf("permission to write DNSEndpoints: %t, want %t", got, row.rbac)
			}

			for _, part := range health {
				if got := strings.Contains(text, part); got != row.health {
					t.Errorf("%q: %t, want %t", part, got, row.health)
				}
			}

			if got := strings.Contains(text, "type: LoadBalancer"); got != row.health {
				t.Errorf("a load balancer: %t, want %t", got, row.health)
			}
		})
	}
}

// With the option multicluster in its main server block, CoreDNS does not become ready without these permissions and
// the CRD.
func TestServices_CoreDNSKeepsItsRBAC(t *testing.T) {
	all, err := Render(map[string]any{"services": map[string]any{"enabled": true}}, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	want := map[string]string{
		"helm.sh/resource-policy":           "keep",
		"argocd.argoproj.io/sync-options":   "Prune=false,Delete=false",
		"kustomize.toolkit.fluxcd.io/prune": "disabled",
	}

	var kinds []string
	for _, m := range all {
		if m.Name != "spillway-services-dns" && m.Name != "serviceimports.multicluster.x-k8s.io" {
			continue
		}

		kinds = append(kinds, m.Kind)
		var object metav1.PartialObjectMetadata
		if err := yaml.Unmarshal([]byte(m.Text), &object); err != nil {
			t.Fatal(err)
		}

		for key, value := range want {
			if got := object.Annotations[key]; got != value {
				t.Errorf("%s has %s=%q, want %q", m.Kind, key, got, value)
			}
		}
	}

	if len(kinds) != 3 {
		t.Errorf("rendered %q, want the CRD, the ClusterRole and its binding", kinds)
	}
}

// Earlier versions did not annotate the RBAC, so Helm deletes it if one upgrade also switches Services off.
func TestServices_CoreDNSRBACStaysInTheRelease(t *testing.T) {
	binding := func(release string) []runtime.Object {
		return []runtime.Object{newObject("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "", "spillway-services-dns",
			map[string]any{"metadata": map[string]any{"annotations": map[string]any{"meta.helm.sh/release-name": release}}})}
	}
	for name, row := range map[string]struct {
		live []runtime.Object
		want int
	}{
		"the release has it":      {binding(ReleaseName), 2},
		"it was deleted":          {nil, 0},
		"Helm could not adopt it": {binding(""), 0},
	} {
		t.Run(name, func(t *testing.T) {
			got := 0
			for _, text := range renderInCluster(t, nil, row.live...) {
				got += strings.Count(text, "metadata:\n  name: spillway-services-dns\n")
			}
			if got != row.want {
				t.Errorf("%s: rendered %d objects, want %d", name, got, row.want)
			}
		})
	}
}
