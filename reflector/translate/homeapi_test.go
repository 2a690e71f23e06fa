package translate_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// expandEnv returns a container's variables by name, expanded as the kubelet does: each can refer to earlier ones.
func expandEnv(c *corev1.Container) map[string]string {
	out := map[string]string{}
	for _, e := range c.Env {
		var known []string
		for name, value := range out {
			known = append(known, "$("+name+")", value)
		}
		out[e.Name] = strings.NewReplacer(known...).Replace(e.Value)
	}
	return out
}

// TestTwin_UsesHomeAPIServer checks that variables, host names and the CA point to home's API server, unless the user
// set them.
func TestTwin_UsesHomeAPIServer(t *testing.T) {
	env := serviceEnv
	env.HomeAPI = netip.MustParseAddrPort("100.71.0.1:6443")
	env.HasKey = func(secret bool, name, key string) bool {
		return !secret && name == "settings" && key == "SERVICE_PORT_HTTPS"
	}
	local := podWithToken()
	c := &local.Spec.Containers[0]
	c.Env = []corev1.EnvVar{
		{Name: "URL", Value: "https://$(KUBERNETES_SERVICE_HOST):$(KUBERNETES_SERVICE_PORT)"},
		{Name: "KUBERNETES_PORT_443_TCP_ADDR", Value: "10.0.0.1"},
		{Name: "CA", ValueFrom: &corev1.EnvVarSource{ConfigMapKeyRef: &corev1.ConfigMapKeySelector{
			LocalObjectReference: corev1.LocalObjectReference{Name: "kube-root-ca.crt"}, Key: "ca.crt"}}},
	}
	c.EnvFrom = []corev1.EnvFromSource{{Prefix: "KUBERNETES_",
		ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "settings"}}}}
	spec := translate.Twin(local, env).Spec

	want := map[string]string{
		"KUBERNETES_SERVICE_HOST": "kubernetes.default.svc", "KUBERNETES_SERVICE_PORT": "6443",
		"KUBERNETES_PORT":         "tcp://kubernetes.default.svc:6443",
		"KUBERNETES_PORT_443_TCP": "tcp://kubernetes.default.svc:6443", "KUBERNETES_PORT_443_TCP_PROTO": "tcp",
		"KUBERNETES_PORT_443_TCP_PORT": "6443",
		"KUBERNETES_PORT_443_TCP_ADDR": "10.0.0.1", "URL": "https://kubernetes.default.svc:6443", "CA": "",
	}
	if diff := cmp.Diff(want, expandEnv(&spec.Containers[0])); diff != "" {
		t.Errorf("variables (-want +got):\n%s", diff)
	}
	last := spec.Containers[0].Env[len(spec.Containers[0].Env)-1].ValueFrom
	if last.SecretKeyRef == nil || last.SecretKeyRef.Name != "spillway-token-1111" || last.SecretKeyRef.Key != "ca.crt" {
		t.Errorf("the certificate authority in a variable: %+v", last)
	}
	names := []string{"kubernetes.default.svc", "kubernetes.default", "kubernetes.default.svc.cluster.local"}
	if diff := cmp.Diff([]corev1.HostAlias{{IP: "100.71.0.1", Hostnames: names}}, spec.HostAliases); diff != "" {
		t.Errorf("names (-want +got):\n%s", diff)
	}
}

// TestTwin_MountsHomeCA checks that a kube-root-ca.crt volume gets home's CA and no other key of the token Secret.
func TestTwin_MountsHomeCA(t *testing.T) {
	env := serviceEnv
	local := podWithToken()
	local.Spec.Volumes = []corev1.Volume{{Name: "ca", VolumeSource: corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{
		LocalObjectReference: corev1.LocalObjectReference{Name: "kube-root-ca.crt"}, DefaultMode: ptr.To(int32(0o400)),
	}}}}
	if !translate.NeedsTokenSecret(&local.Spec) {
		t.Error("the pod should need a token Secret")
	}
	if got := translate.Twin(local, env).Spec.Volumes[0]; got.ConfigMap == nil {
		t.Errorf("without access to home's API server, the volume is %+v", got)
	}

	env.HomeAPI = netip.MustParseAddrPort("100.71.0.1:443")
	want := &corev1.SecretVolumeSource{
		SecretName: "spillway-token-1111", Items: []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}}, DefaultMode: ptr.To(int32(0o400)),
	}
	if diff := cmp.Diff(want, translate.Twin(local, env).Spec.Volumes[0].Secret); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestDrift_EphemeralContainerUsesHomeAPIServer(t *testing.T) {
	env := serviceEnv
	env.HomeAPI = netip.MustParseAddrPort("100.71.0.1:443")
	local := podWithToken()
	twin := translate.Twin(local, env)
	local.Spec.EphemeralContainers = []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon{Name: "debug"}}}
	patch, subresource, err := translate.Drift(local, twin, env)
	if err != nil || subresource != translate.SubresourceEphemeralContainers ||
		!strings.Contains(string(patch), "KUBERNETES_SERVICE_HOST") {
		t.Errorf("%s: %s, %v", subresource, patch, err)
	}
}

// TestTwin_FitsHostname checks that a host name that is valid at home stays valid although the tenant namespace has a
// longer name.
func TestTwin_FitsHostname(t *testing.T) {
	env := serviceEnv
	env.RemoteNamespace = "messaging-1f2e3d4c"
	local := podWithToken()
	local.Name = "broker-server-0"
	local.Namespace = "messaging"
	local.Spec.Subdomain = "broker-nodes-01"
	local.Spec.SetHostnameAsFQDN = ptr.To(true)

	spec := translate.Twin(local, env).Spec
	if got := ptr.Deref(spec.HostnameOverride, ""); got != "broker-server-0.broker-nodes-01.messaging.svc.cluster.local" ||
		spec.SetHostnameAsFQDN != nil {
		t.Errorf("host name %q, %v", got, spec.SetHostnameAsFQDN)
	}

	local.Spec.Subdomain = "broker"
	spec = translate.Twin(local, env).Spec
	if spec.HostnameOverride != nil || !*spec.SetHostnameAsFQDN {
		t.Errorf("a name that fits is changed: %v", spec.HostnameOverride)
	}
}
