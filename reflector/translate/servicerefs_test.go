package translate

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// TestServiceRefs checks that all common forms of a Service's name are found, and that similar strings are not.
func TestServiceRefs(t *testing.T) {
	exists := func(service, namespace string) bool {
		return slices.Contains([]string{"vault.vault", "db.data", "web.shop", "otel.telemetry"}, service+"."+namespace)
	}
	for text, want := range map[string]string{
		"https://vault.vault.svc:8200":                      "vault.vault.svc",
		"postgres://u:p@db.data.svc.cluster.local/shop?a=b": "db.data.svc",
		"db-0.db.data.svc":                                  "db.data.svc",
		"otel.telemetry:4317":                               "otel.telemetry.svc",
		"--upstream=OTEL.Telemetry.svc.":                    "otel.telemetry.svc",
		"http://web.shop.svc":                               "", // its own namespace
		"http://vault.vault.example.com":                    "",
		"vault":                                             "",
		"v1.2.3":                                            "",
		"http://gone.vault.svc":                             "",
		"a list: x, otel.telemetry.svc ; and something behind": "otel.telemetry.svc",
	} {
		t.Run(text, func(t *testing.T) {
			spec := webPod().Spec
			spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: text}}
			got := ServiceRefs("shop", &spec, nil, exists)
			if len(got) > 1 || (len(got) == 0) != (want == "") || (len(got) == 1 && got[0].String() != want) {
				t.Errorf("%v, want %q", got, want)
			}
		})
	}

	spec := webPod().Spec
	spec.Containers[0].Args = []string{"serve", "--db", "db.data.svc"}
	spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "settings"}}}}
	got := ServiceRefs("shop", &spec,
		map[string]map[string]string{"settings": {"again": "db.data", "vault": "vault.vault.svc"},
			"other": {"x": "otel.telemetry"}}, exists)
	want := []ServiceRef{{"db", "data", "command of container web"}, {"vault", "vault", "ConfigMap settings, key vault"}}
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
