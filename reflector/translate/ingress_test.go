package translate

import (
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func serviceBackend(name string) networkingv1.IngressBackend {
	return networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: name,
		Port: networkingv1.ServiceBackendPort{Number: 80}}}
}

func resourceBackend() networkingv1.IngressBackend {
	return networkingv1.IngressBackend{Resource: &corev1.TypedLocalObjectReference{APIGroup: new("k8s.example.org"),
		Kind: "Bucket", Name: "static"}}
}

func ruleFor(host string, backends ...networkingv1.IngressBackend) networkingv1.IngressRule {
	http := &networkingv1.HTTPIngressRuleValue{}
	for _, b := range backends {
		http.Paths = append(http.Paths, networkingv1.HTTPIngressPath{Path: "/", PathType: new(networkingv1.PathTypePrefix), Backend: b})
	}
	return networkingv1.IngressRule{Host: host, IngressRuleValue: networkingv1.IngressRuleValue{HTTP: http}}
}

// localIngress returns an Ingress as the API server at home stores it.
func localIngress(change func(*networkingv1.Ingress)) *networkingv1.Ingress {
	in := &networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "ingress-1", Labels: map[string]string{"app": "web"}},
		Spec: networkingv1.IngressSpec{
			IngressClassName: new("nginx"), Rules: []networkingv1.IngressRule{ruleFor("shop.example.org", serviceBackend("web"))},
			TLS: []networkingv1.IngressTLS{{Hosts: []string{"shop.example.org"}, SecretName: "web-tls"}},
		},
		Status: networkingv1.IngressStatus{LoadBalancer: networkingv1.IngressLoadBalancerStatus{Ingress: []networkingv1.IngressLoadBalancerIngress{{IP: "192.0.2.1"}}}},
	}

	if change != nil {
		change(in)
	}
	return in
}

func TestIngress(t *testing.T) {
	env := testEnv()
	env.IngressClass = "tenants"
	for name, row := range map[string]struct {
		local func(*networkingv1.Ingress)
		want  func(*networkingv1.Ingress)
		none  bool
	}{
		"basic": {},
		"no class": {
			local: func(in *networkingv1.Ingress) { in.Spec.IngressClassName = nil },
		},
		"class annotation": {
			local: func(in *networkingv1.Ingress) {
				in.Spec.IngressClassName = nil
				in.Annotations = map[string]string{"kubernetes.io/ingress.class": "nginx", "example.org/team": "blue"}
			},
			want: func(in *networkingv1.Ingress) { in.Annotations["example.org/team"] = "blue" },
		},
		"cert-manager annotations": {
			local: func(in *networkingv1.Ingress) {
				in.Annotations = map[string]string{
					"cert-manager.io/cluster-issuer": "acme", "acme.cert-manager.io/http01-edit-in-place": "true",
					"not-cert-manager.io/x": "y",
				}
			},
			want: func(in *networkingv1.Ingress) { in.Annotations["not-cert-manager.io/x"] = "y" },
		},
		"rule with a resource backend": {
			local: func(in *networkingv1.Ingress) {
				in.Spec.Rules = append(in.Spec.Rules,
					ruleFor("static.example.org", serviceBackend("web"), resourceBackend()),
					ruleFor("db.example.org", serviceBackend("db")))
			},
			want: func(in *networkingv1.Ingress) {
				in.Spec.Rules = append(in.Spec.Rules, ruleFor("db.example.org", serviceBackend("db")))
			},
		},
		"resource as default backend": {
			local: func(in *networkingv1.Ingress) { in.Spec.DefaultBackend = new(resourceBackend()) },
		},
		"Service as default backend": {
			local: func(in *networkingv1.Ingress) { in.Spec.DefaultBackend = new(serviceBackend("rest")) },
			want:  func(in *networkingv1.Ingress) { in.Spec.DefaultBackend = new(serviceBackend("rest")) },
		},
		"rule with only a host": {
			local: func(in *networkingv1.Ingress) {
				in.Spec.DefaultBackend = new(serviceBackend("rest"))
				in.Spec.Rules = []networkingv1.IngressRule{{Host: "shop.example.org"}}
			},
			want: func(in *networkingv1.Ingress) {
				in.Spec.DefaultBackend = new(serviceBackend("rest"))
				in.Spec.Rules = []networkingv1.IngressRule{{Host: "shop.example.org"}}
			},
		},
		"only resource backends": {
			local: func(in *networkingv1.Ingress) {
				in.Spec.Rules = []networkingv1.IngressRule{ruleFor("static.example.org", resourceBackend())}
			},
			none: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			local := localIngress(row.local)
			before := local.DeepCopy()
			want := localIngress(nil)
			want.ObjectMeta = metav1.ObjectMeta{
				Name: "web", Namespace: env.RemoteNamespace, Labels: map[string]string{"app": "web", v1alpha1.LabelOrigin: env.Origin},
				Annotations: withArgoIgnore(map[string]string{v1alpha1.AnnotationOriginUID: "ingress-1",
					v1alpha1.AnnotationOriginNamespace: "shop"}),
			}

			want.Spec.IngressClassName = new("tenants")
			want.Status = networkingv1.IngressStatus{}
			if row.want != nil {
				row.want(want)
			}
			if row.none {
				want = nil
			}

			got := Ingress(local, env)
			if diff := gocmp.Diff(want, got); diff != "" {
				t.Errorf("twin (-want +got):\n%s", diff)
			}
			if diff := gocmp.Diff(before, local); diff != "" {
				t.Errorf("the local Ingress was modified:\n%s", diff)
			}
			if got != nil && !IngressEqual(got, got.DeepCopy()) {
				t.Error("a twin is not equal to itself")
			}
		})
	}

	if got := Ingress(localIngress(nil), testEnv()); got != nil {
		t.Errorf("a provider that serves no Ingress gets %v", got)
	}
}

func TestIngressSecrets(t *testing.T) {
	in := localIngress(func(in *networkingv1.Ingress) {
		in.Spec.TLS = append(in.Spec.TLS, networkingv1.IngressTLS{}, networkingv1.IngressTLS{SecretName: "other"},
			networkingv1.IngressTLS{SecretName: "web-tls"})
	})
	if diff := gocmp.Diff([]string{"web-tls", "other"}, IngressSecrets(in)); diff != "" {
		t.Errorf("Secrets (-want +got):\n%s", diff)
	}
}

// TestIngress_AnnotatedSecrets checks that Secrets named in annotations are reflected, and that the annotations use the
// tenant namespace.
func TestIngress_AnnotatedSecrets(t *testing.T) {
	const nginx = "nginx.ingress.kubernetes.io/"
	local := &networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", Annotations: map[string]string{
			nginx + "auth-secret": "users", nginx + "auth-tls-secret": "shop/ca",
			nginx + "proxy-ssl-secret": "other/cert", nginx + "auth-type": "basic",
		}},
		Spec: networkingv1.IngressSpec{
			TLS:            []networkingv1.IngressTLS{{SecretName: "tls"}, {SecretName: "users"}},
			DefaultBackend: &networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: "web"}},
		},
	}

	if diff := gocmp.Diff([]string{"tls", "users", "ca"}, IngressSecrets(local)); diff != "" {
		t.Errorf("Secrets (-want +got):\n%s", diff)
	}

	env := Env{Origin: "consumer-1", RemoteNamespace: "shop-1f2e", IngressClass: "edge"}
	got := Ingress(local, env).Annotations
	if got[nginx+"auth-secret"] != "users" || got[nginx+"auth-tls-secret"] != "shop-1f2e/ca" ||
		got[nginx+"proxy-ssl-secret"] != "other/cert" {
		t.Errorf("annotations at the peer: %v", got)
	}
}
