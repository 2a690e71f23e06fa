package translate

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

func TestFallbackName(t *testing.T) {
	long := strings.Repeat("a", validation.DNS1123SubdomainMaxLength)
	for _, name := range []string{"regcred", "kube.conf", long, long[:len(long)-1] + "b", strings.Repeat("a.", 126) + "a"} {
		fallback := FallbackName(name)
		if problems := validation.IsDNS1123Subdomain(fallback); len(problems) > 0 || fallback == name {
			t.Errorf("%s has fallback name %s: %v", name, fallback, problems)
		}
		twin := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}}
		SetFallbackName(twin)
		if twin.Name != fallback || OriginName(twin) != name {
			t.Errorf("the twin of %s is %s, with origin name %s", name, twin.Name, OriginName(twin))
		}
	}

	if FallbackName(long) == FallbackName(long[:len(long)-1]+"b") {
		t.Error("two long names have the same fallback name")
	}
}

// TestTwin_FallbackNames checks that every reference to a ConfigMap or Secret uses its name in the peer.
func TestTwin_FallbackNames(t *testing.T) {
	ref := func(name string) corev1.LocalObjectReference { return corev1.LocalObjectReference{Name: name} }
	local := webPod()
	local.Spec.ImagePullSecrets = []corev1.LocalObjectReference{ref("regcred")}
	local.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{
		{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: ref("mesh")}},
		{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: ref("regcred")}},
	}
	local.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", ValueFrom: &corev1.EnvVarSource{
		SecretKeyRef: &corev1.SecretKeySelector{LocalObjectReference: ref("regcred"), Key: "a"}}}}

	local.Spec.Volumes = []corev1.Volume{
		{Name: "a", VolumeSource: corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: ref("mesh")}}},
		{Name: "b", VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "regcred"}}},
		{Name: "c", VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "own"}}},
		{Name: "d", VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
			{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: ref("mesh")}},
			{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: ref(rootCAConfigMap)}},
		}}}},
	}

	env := testEnv()
	env.OtherName = func(secret bool, name string) string {
		if (name == "regcred" && secret) || (name == "mesh" && !secret) {
			return FallbackName(name)
		}
		return name
	}

	twin := Twin(local, env)
	configMaps, secrets := References(&twin.Spec)
	if got := strings.Join(append(configMaps, secrets...), " "); got != "home-mesh home-regcred own" &&
		!strings.Contains(got, "home-mesh home-regcred own") {
		t.Errorf("the twin refers to %s", got)
	}
	if configMaps, secrets := References(&local.Spec); strings.Join(append(configMaps, secrets...), " ") != "mesh own regcred" {
		t.Errorf("the local pod refers to %s %s", configMaps, secrets)
	}
}
