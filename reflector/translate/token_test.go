package translate_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// podWithToken returns a pod with the default token volume and a token for another audience.
func podWithToken() *corev1.Pod {
	defaultSources := []corev1.VolumeProjection{
		{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{ExpirationSeconds: ptr.To(int64(3607)), Path: "token"}},
		{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: corev1.LocalObjectReference{Name: "kube-root-ca.crt"},
			Items: []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}}}},
		{DownwardAPI: &corev1.DownwardAPIProjection{Items: []corev1.DownwardAPIVolumeFile{
			{Path: "namespace", FieldRef: &corev1.ObjectFieldSelector{APIVersion: "v1", FieldPath: "metadata.namespace"}}}}},
	}

	vault := []corev1.VolumeProjection{
		{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Audience: "vault",
			ExpirationSeconds: ptr.To(int64(700)), Path: "vault"}},
	}
	volume := func(name string, sources []corev1.VolumeProjection) corev1.Volume {
		return corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: sources}}}
	}
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "1111"},
		Spec: corev1.PodSpec{
			ServiceAccountName: "web", Volumes: []corev1.Volume{volume("kube-api-access-x", defaultSources), volume("vault", vault)},
			Containers: []corev1.Container{{Name: "app", Env: []corev1.EnvVar{{Name: "KUBERNETES_SERVICE_PORT", Value: "1"}},
				VolumeMounts: []corev1.VolumeMount{{Name: "kube-api-access-x",
					MountPath: "/var/run/secrets/kubernetes.io/serviceaccount"}}}},
		},
	}
}

// TestTwin_Tokens checks that a twin gets home's tokens, CA and API server address only if it can reach that API
// server.
func TestTwin_Tokens(t *testing.T) {
	env := serviceEnv
	if spec := translate.Twin(podWithToken(), env).Spec; len(spec.Volumes) != 0 || len(spec.HostAliases) != 0 ||
		len(spec.Containers[0].VolumeMounts) != 0 {
		t.Errorf("without access to home's API server: %+v", spec)
	}

	env.HomeAPI = netip.MustParseAddrPort("100.71.0.1:443")
	spec := translate.Twin(podWithToken(), env).Spec
	from := func(key, path string) corev1.VolumeProjection {
		return corev1.VolumeProjection{Secret: &corev1.SecretProjection{
			LocalObjectReference: corev1.LocalObjectReference{Name: "spillway-token-1111"},
			Items:                []corev1.KeyToPath{{Key: key, Path: path}},
		}}
	}

	got := append(spec.Volumes[0].Projected.Sources[:2:2], spec.Volumes[1].Projected.Sources...)
	if diff := cmp.Diff([]corev1.VolumeProjection{from("token-0", "token"), from("ca.crt", "ca.crt"),
		from("token-1", "vault")}, got); diff != "" {
		t.Errorf("volumes (-want +got):\n%s", diff)
	}
	if a := spec.HostAliases; len(a) != 1 || a[0].IP != "100.71.0.1" || spec.ServiceAccountName != "" ||
		*spec.AutomountServiceAccountToken {
		t.Errorf("names %v, account %q", a, spec.ServiceAccountName)
	}

	tokens := translate.Tokens(&podWithToken().Spec)
	if diff := cmp.Diff([]translate.Token{{Key: "token-0", Seconds: 3600}, {Key: "token-1", Audience: "vault", Seconds: 700}},
		tokens); diff != "" {
		t.Errorf("tokens (-want +got):\n%s", diff)
	}
}

func TestTokenSecret(t *testing.T) {
	at := time.Date(2026, 11, 21, 10, 0, 0, 0, time.UTC)
	s := translate.TokenSecret(podWithToken(), serviceEnv, map[string]string{"token-0": "abc"}, "PEM", at)
	if s.Name != "spillway-token-1111" || s.Namespace != "shop-1f2e" || s.Labels[v1alpha1.LabelOrigin] != "consumer-1" ||
		string(s.Data["token-0"]) != "abc" || string(s.Data["ca.crt"]) != "PEM" || !translate.IsTokenSecret(s.Name) ||
		!translate.RenewAt(s).Equal(at) {
		t.Errorf("%+v", s)
	}
	if !translate.RenewAt(&corev1.Secret{}).IsZero() {
		t.Error("a Secret without the annotation has a renewal time")
	}
}

// TestTwin_TokenPathCollision checks that only the last file for a path is kept. The kubelet exposes that one, and the
// API rejects duplicate Secret paths.
func TestTwin_TokenPathCollision(t *testing.T) {
	env := serviceEnv
	env.HomeAPI = netip.MustParseAddrPort("100.71.0.1:443")
	item := func(path string) []corev1.KeyToPath { return []corev1.KeyToPath{{Key: "key", Path: path}} }
	token := corev1.VolumeProjection{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token"}}
	own := corev1.VolumeProjection{Secret: &corev1.SecretProjection{LocalObjectReference: corev1.LocalObjectReference{Name: "own"},
		Items: item("token")}}
	local := podWithToken()
	for name, row := range map[string]struct {
		sources []corev1.VolumeProjection
		want    string
	}{
		"token last":  {[]corev1.VolumeProjection{own, token}, "spillway-token-1111"},
		"token first": {[]corev1.VolumeProjection{token, own}, "own"},
		"two tokens":  {[]corev1.VolumeProjection{token, token}, "spillway-token-1111"},
	} {
		t.Run(name, func(t *testing.T) {
			local.Spec.Volumes[1].Projected.Sources = row.sources
			got := translate.Twin(local, env).Spec.Volumes[1].Projected.Sources
			if len(got) != 1 || got[0].Secret.Name != row.want || len(got[0].Secret.Items) != 1 {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}

// TestTwin_TokenForOneUser checks that a token is readable when all containers run as one non-root user, although
// Secret files belong to root.
func TestTwin_TokenForOneUser(t *testing.T) {
	env := serviceEnv
	env.HomeAPI = netip.MustParseAddrPort("100.71.0.1:443")
	for name, row := range map[string]struct {
		change func(*corev1.PodSpec)
		want   *int32
	}{
		"one user": {func(s *corev1.PodSpec) {
			s.SecurityContext = &corev1.PodSecurityContext{RunAsUser: ptr.To(int64(1000))}
		}, ptr.To(int32(0o444))},
		"root":                {func(s *corev1.PodSpec) { s.SecurityContext = &corev1.PodSecurityContext{RunAsUser: ptr.To(int64(0))} }, nil},
		"user from the image": {func(*corev1.PodSpec) {}, nil},
		"fsGroup": {func(s *corev1.PodSpec) {
			s.SecurityContext = &corev1.PodSecurityContext{RunAsUser: ptr.To(int64(1000)), FSGroup: ptr.To(int64(2000))}
		}, nil},
		"two users": {func(s *corev1.PodSpec) {
			s.SecurityContext = &corev1.PodSecurityContext{RunAsUser: ptr.To(int64(1000))}
			s.InitContainers = []corev1.Container{{Name: "init", SecurityContext: &corev1.SecurityContext{RunAsUser: ptr.To(int64(7))}}}
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			local := podWithToken()
			row.change(&local.Spec)
			got := translate.Twin(local, env).Spec.Volumes[1].Projected.Sources[0].Secret.Items[0].Mode
			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestTwin_TokenKeepsItsOwner(t *testing.T) {
	local := podWithToken()
	env := serviceEnv
	env.HomeAPI = netip.MustParseAddrPort("192.0.2.1:443")
	local.Spec.Volumes[1].Projected.Sources[0].ServiceAccountToken.User = new(int64(1000))
	file := translate.Twin(local, env).Spec.Volumes[1].Projected.Sources[0].Secret.Items[0]
	if got := ptr.Deref(file.User, 0); got != 1000 {
		t.Errorf("the token belongs to user %d, want 1000", got)
	}
}
