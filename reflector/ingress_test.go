package reflector

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/reflector/internal/core"
)

func webIngress(secret string) *networkingv1.Ingress {
	return &networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "ingress-1", ResourceVersion: "1"},
		Spec: networkingv1.IngressSpec{
			IngressClassName: ptr.To("nginx"),
			DefaultBackend:   &networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: "web"}},
			TLS:              []networkingv1.IngressTLS{{SecretName: secret}},
		},
	}
}

func certificate(name string) *corev1.Secret {
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", UID: "secret-1"}, Type: corev1.SecretTypeTLS,
		Data: map[string][]byte{"tls.crt": []byte("PEM"), "tls.key": []byte("PEM")},
	}
}

// An Ingress of an offloaded namespace is copied with its TLS Secret while the peer serves Ingresses.
func TestPair_Ingress(t *testing.T) {
	elsewhere := webIngress("web-tls")
	unused := certificate("unused")
	elsewhere.Namespace = "private"
	atHome := objs(webIngress("web-tls"), certificate("web-tls"), certificate("next-tls"), elsewhere, unused)
	runPair(t, atHome, nil, nil, func(env *testEnv) {
		env.expectWrites("a peer that serves none", nil, nil)
		env.setState(func(s *State) { s.IngressClass = "tenants" })
		env.settle()
		env.expectExactPeerWrites("it serves them", "create ingresses shop-1f2e/web", "create secrets shop-1f2e/web-tls")
		if _, err := env.home.NetworkingV1().Ingresses("shop").Update(t.Context(), webIngress("next-tls"),
			metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}

		env.settle()
		env.expectExactPeerWrites("another certificate",
			"create secrets shop-1f2e/next-tls", "delete secrets shop-1f2e/web-tls", "update ingresses shop-1f2e/web")
		renewed := certificate("next-tls")
		renewed.Data["tls.crt"] = []byte("PEM 2")
		env.update(env.home, "secrets", renewed)
		env.settle()
		env.expectExactPeerWrites("it is renewed", "update secrets shop-1f2e/next-tls")
		env.setState(func(s *State) { s.IngressClass = "others" })
		env.settle()
		env.expectExactPeerWrites("another class", "update ingresses shop-1f2e/web")
		env.setState(func(s *State) { s.IngressClass = "" })
		env.settle()
		env.expectExactPeerWrites("it serves none again", "delete ingresses shop-1f2e/web", "delete secrets shop-1f2e/next-tls")
		env.advance(time.Hour)
		env.expectExactPeerWrites("an hour later")
	})
}

// An Ingress with an ExternalName backend stays at home if the provider forbids such backends.
func TestPair_IngressToExternalName(t *testing.T) {
	prepare := func(env *testEnv) {
		env.setState(func(s *State) {
			s.IngressClass = "tenants"
			s.NoIngressToNames = true
		})
	}

	name := webService()
	name.Spec = corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "db.example.com"}
	runPair(t, objs(webIngress(""), name), nil, prepare, func(env *testEnv) {
		env.expectExactPeerWrites("an ExternalName backend", "create services shop-1f2e/web")
		env.update(env.home, "services", webService())
		env.settle()
		env.expectExactPeerWrites("it becomes a Service with pods", "create ingresses shop-1f2e/web", "update services shop-1f2e/web")
		env.update(env.home, "services", name)
		env.advance(time.Minute)
		env.expectExactPeerWrites("it becomes an ExternalName", "delete ingresses shop-1f2e/web", "update services shop-1f2e/web")
		env.setState(func(s *State) { s.NoIngressToNames = false })
		env.settle()
		env.expectExactPeerWrites("the provider allows it", "create ingresses shop-1f2e/web")
	})
}

func TestPair_IngressIsDeleted(t *testing.T) {
	prepare := func(env *testEnv) { env.setState(func(s *State) { s.IngressClass = "tenants" }) }
	runPair(t, objs(webIngress("web-tls"), certificate("web-tls")), nil, prepare, func(env *testEnv) {
		env.expectExactPeerWrites("start", "create ingresses shop-1f2e/web", "create secrets shop-1f2e/web-tls")
		if err := env.home.NetworkingV1().Ingresses("shop").Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		env.settle()
		env.expectExactPeerWrites("it is gone", "delete ingresses shop-1f2e/web", "delete secrets shop-1f2e/web-tls")
	})
}

// The provider's message is reported once, on the local Ingress.
func TestPair_IngressRefused(t *testing.T) {
	prepare := func(env *testEnv) {
		env.setState(func(s *State) { s.IngressClass = "tenants" })
		env.peer.PrependReactor("create", "ingresses", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewForbidden(networkingv1.Resource("ingresses"), "web", fmt.Errorf("host of shop-1f2e/web is ours"))
		})
	}

	runPair(t, objs(webIngress("web-tls")), nil, prepare, func(env *testEnv) {
		env.advance(5 * time.Minute)
		if n := len(env.writes(env.peer)); n > core.MaxQuickRetries+12 {
			env.Errorf("%d tries in five minutes", n)
		}

		var got []string
		for len(env.events.Events) > 0 {
			got = append(got, <-env.events.Events)
		}

		if len(got) != 1 || !cmp.Equal(got[0],
			`Warning RefusedByProvider ingress web cannot be copied to far: ingresses.networking.k8s.io "web" is forbidden: host of shop/web is ours`) {
			env.Errorf("Events: %q", got)
		}
	})
}

// A peer that advertises a tenant namespace for a closed namespace gets none of its objects.
func TestPair_ClosedNamespace(t *testing.T) {
	closed := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "vault"}}
	ingress := webIngress("web-tls")
	secret := certificate("web-tls")
	service := webService()
	ingress.Namespace = closed.Name
	secret.Namespace = closed.Name
	service.Namespace = closed.Name

	prepare := func(env *testEnv) {
		env.setState(func(s *State) {
			s.Namespaces = map[string]string{"shop": "shop-1f2e", "vault": "vault-1f2e"}
			s.IngressClass = "tenants"
		})
	}

	runPair(t, objs(closed, ingress, secret, service), nil, prepare, func(env *testEnv) {
		env.advance(time.Hour)
		env.expectExactPeerWrites("the peer lies")
		open := closed.DeepCopy()
		open.Labels = map[string]string{"leave": "yes"}
		env.update(env.home, "namespaces", open)
		env.settle()
		env.expectExactPeerWrites("home opens it", "create ingresses vault-1f2e/web",
			"create secrets vault-1f2e/web-tls", "create services vault-1f2e/web")
	})
}

// If Ingresses are not copied, neither are their TLS Secrets.
func TestPair_TLSSecretStaysWithIngress(t *testing.T) {
	prepare := func(env *testEnv) {
		env.rules.none = map[string]bool{"ingress": true}
		env.setState(func(s *State) { s.IngressClass = "tenants" })
	}
	runPair(t, objs(webIngress("web-tls"), certificate("web-tls")), nil, prepare, func(env *testEnv) {
		env.advance(time.Minute)
		env.expectExactPeerWrites("home keeps its Ingresses")
		env.rules.change(env, func(r *testRules) { r.none = nil })
		env.expectExactPeerWrites("home allows Ingresses", "create ingresses shop-1f2e/web", "create secrets shop-1f2e/web-tls")
	})
}
