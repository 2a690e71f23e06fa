package translate

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func oneContainerPod(c corev1.Container) *corev1.Pod {
	c.Name = "app"
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web-0"}, Spec: corev1.PodSpec{Containers: []corev1.Container{c}}}
}

func TestMirrorImage(t *testing.T) {
	policy := []v1alpha1.ImageMirror{{Prefix: "corp.internal/team", Replacement: "policy.test/team"}}
	peering := []v1alpha1.ImageMirror{
		{Prefix: "corp.internal", Replacement: "m.test/corp"}, {Prefix: "corp.internal/team/api", Replacement: "m.test/api"},
		{Prefix: "docker.io/library/redis", Replacement: "m.test/redis"}, {Prefix: "docker.io", Replacement: "m.test/hub"},
	}
	for image, want := range map[string]string{
		"corp.internal/web:1": "m.test/corp/web:1", "corp.internal/team/api@sha256:0": "policy.test/team/api@sha256:0",
		"corp.internal/teams/x": "m.test/corp/teams/x", "nginx:1": "m.test/hub/library/nginx:1", "redis:7": "m.test/redis:7",
		"bitnami/kafka": "m.test/hub/bitnami/kafka", "corp.internal:5000/web": "corp.internal:5000/web",
		"corp.internal.example/web": "corp.internal.example/web", "localhost/web": "localhost/web",
	} {
		t.Run(image, func(t *testing.T) {
			if got := MirrorImage(image, policy, peering); got != want {
				t.Errorf("%s becomes %s, want %s", image, got, want)
			}
		})
	}
}

func TestDrift_MirroredImage(t *testing.T) {
	env := Env{NodeName: "n", Image: func(image string) string { return "m.test/" + image }}
	local := oneContainerPod(corev1.Container{Image: "web:1"})
	twin := Twin(local, env)
	if patch, _, _ := Drift(local, twin, env); patch != nil || twin.Spec.Containers[0].Image != "m.test/web:1" || local.Spec.Containers[0].Image != "web:1" {
		t.Errorf("twin has %s, and the patch %s", twin.Spec.Containers[0].Image, patch)
	}
	local.Spec.Containers[0].Image = "web:2"
	if patch, _, _ := Drift(local, twin, env); !strings.Contains(string(patch), `"image":"m.test/web:2"`) {
		t.Errorf("after an update, the patch is %s", patch)
	}
}

func TestTwin_SkipsInjectors(t *testing.T) {
	local := oneContainerPod(corev1.Container{})
	local.Labels = map[string]string{istioInject: "true", "istio.io/rev": "1-30"}
	local.Annotations = map[string]string{linkerdInject: "enabled", "instrumentation.opentelemetry.io/inject-java": "true"}
	twin := Twin(local, Env{})
	if twin.Labels[istioInject] != "false" || twin.Annotations[linkerdInject] != "disabled" || twin.Labels["istio.io/rev"] != "" ||
		twin.Annotations["instrumentation.opentelemetry.io/inject-java"] != "" {
		t.Errorf("the twin asks for an injection: %v %v", twin.Labels, twin.Annotations)
	}
	if record, err := Declined(local, twin, "", SubresourceResize); record != nil || err != nil {
		t.Errorf("the provider has declined nothing, but the record is %s: %v", record, err)
	}

	const restore = `"labels":{"istio.io/rev":"1-30","sidecar.istio.io/inject":"true"}`
	if patch, _, _ := Drift(local, twin, Env{}); !strings.Contains(string(patch), restore) || strings.Contains(string(patch), "annotations") {
		t.Errorf("the patch is %s, want only the labels that selectors may use: %s", patch, restore)
	}

	local.Spec.InitContainers = []corev1.Container{{Name: "istio-validation"}}
	if value, set := Twin(local, Env{}).Labels[istioInject]; set {
		t.Errorf("with %s=%s, Istio's CNI plugin or its injector would act wrongly", istioInject, value)
	}
}

func TestTwin_ExemptsAPIServerFromProxy(t *testing.T) {
	env := Env{HomeAPI: netip.MustParseAddrPort("100.64.0.1:443"), HasKey: func(_ bool, _, key string) bool { return key == "no_proxy" }}
	fromConfigMap := &corev1.EnvVarSource{ConfigMapKeyRef: &corev1.ConfigMapKeySelector{Key: "k"}}
	for want, c := range map[string]corev1.Container{
		"NO_PROXY=10.0.0.0/8,kubernetes.default.svc":                                        {Env: []corev1.EnvVar{{Name: "NO_PROXY", Value: "10.0.0.0/8"}}},
		"no_proxy=$(no_proxy),kubernetes.default.svc":                                       {EnvFrom: []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{}}}},
		"SPILLWAY_HOME_NO_PROXY= NO_PROXY=$(SPILLWAY_HOME_NO_PROXY),kubernetes.default.svc": {Env: []corev1.EnvVar{{Name: "NO_PROXY", ValueFrom: fromConfigMap}}},
		"NO_PROXY=*": {Env: []corev1.EnvVar{{Name: "NO_PROXY", Value: "*"}}},
		"":           {},
	} {
		t.Run(want, func(t *testing.T) {
			var got []string
			for _, v := range Twin(oneContainerPod(c), env).Spec.Containers[0].Env {
				if !strings.HasPrefix(v.Name, "KUBERNETES_") {
					got = append(got, v.Name+"="+v.Value)
				}
			}
			if strings.Join(got, " ") != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestTwin_FQDNOfHome(t *testing.T) {
	local := oneContainerPod(corev1.Container{})
	local.Spec.Subdomain = "web"
	env := Env{RemoteNamespace: "shop-1234", HostnameOverride: true}
	if got := Twin(local, env).Spec.HostnameOverride; got != nil {
		t.Errorf("the host name becomes %s", *got)
	}
	local.Spec.SetHostnameAsFQDN = new(true)
	if got := Twin(local, env).Spec; got.HostnameOverride == nil || *got.HostnameOverride != "web-0.web.shop.svc.cluster.local" || got.SetHostnameAsFQDN != nil {
		t.Errorf("got %+v", got)
	}
}

func TestNetworkPolicy_HomeNetworks(t *testing.T) {
	env := Env{Networks: []View{{netip.MustParsePrefix("192.168.0.0/16"), netip.MustParsePrefix("240.1.0.0/16")}}}
	for want, block := range map[string]networkingv1.IPBlock{
		"192.168.77.10/32[] 240.1.77.10/32[]":    {CIDR: "192.168.77.10/32"},
		"0.0.0.0/0[]":                            {CIDR: "0.0.0.0/0"},
		"0.0.0.0/0[192.168.0.0/16 240.1.0.0/16]": {CIDR: "0.0.0.0/0", Except: []string{"192.168.0.0/16"}},
		"0.0.0.0/0[192.168.7.0/24 240.1.0.0/16] 240.1.0.0/16[240.1.7.0/24]": {CIDR: "0.0.0.0/0", Except: []string{"192.168.7.0/24"}},
		"": {CIDR: "240.1.0.0/24"},
	} {
		t.Run(want, func(t *testing.T) {
			local := &networkingv1.NetworkPolicy{Spec: networkingv1.NetworkPolicySpec{
				Egress: []networkingv1.NetworkPolicyEgressRule{{To: []networkingv1.NetworkPolicyPeer{{IPBlock: &block}}}},
			}}
			var got []string
			for _, peer := range peersOf(NetworkPolicy(local, env)) {
				got = append(got, fmt.Sprint(peer.IPBlock.CIDR, peer.IPBlock.Except))
			}

			if strings.Join(got, " ") != want {
				t.Errorf("%v becomes %q, want %q", block, got, want)
			}
		})
	}
}
