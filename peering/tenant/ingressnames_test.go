package tenant

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func ingressTo(name string, services ...string) *networkingv1.Ingress {
	class := "nginx"
	in := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop"},
		Spec: networkingv1.IngressSpec{IngressClassName: &class}}
	backend := func(name string) networkingv1.IngressBackend {
		return networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: name}}
	}
	rule := networkingv1.IngressRule{IngressRuleValue: networkingv1.IngressRuleValue{HTTP: &networkingv1.HTTPIngressRuleValue{}}}
	for i, service := range services {
		if i == 0 {
			first := backend(service)
			in.Spec.DefaultBackend = &first
			continue
		}
		rule.HTTP.Paths = append(rule.HTTP.Paths, networkingv1.HTTPIngressPath{Backend: backend(service)})
	}

	in.Spec.Rules = []networkingv1.IngressRule{{Host: "bare.example.com"}}
	if len(rule.HTTP.Paths) > 0 {
		in.Spec.Rules = append(in.Spec.Rules, rule)
	}
	return in
}

func serviceOfType(name string, kind corev1.ServiceType) *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop"}, Spec: corev1.ServiceSpec{Type: kind}}
}

func ingressNamespace(names v1alpha1.ExternalNames) *corev1.Namespace {
	return tenantNamespace("shop", func(want *Tenant) {
		want.share.IngressClassName = "nginx"
		want.ingressNames = names
	})
}

// No Ingress routes to an ExternalName Service, whichever is created first. Pods may still use such Services.
func TestPolicies_IngressNames(t *testing.T) {
	policies := chartPolicies(t)
	externalName := corev1.ServiceTypeExternalName
	clusterIP := corev1.ServiceTypeClusterIP
	strict := ingressNamespace(v1alpha1.ExternalNamesRefused)
	permissive := ingressNamespace(v1alpha1.ExternalNamesAllowed)
	existing := []runtime.Object{serviceOfType("web", clusterIP), serviceOfType("db", externalName),
		ingressTo("one", "web"), ingressTo("two", "web", "api")}
	for label, row := range map[string]struct {
		object    metav1.Object
		namespace *corev1.Namespace
		user      string
		want      string
	}{
		"an Ingress to a Service":         {ingressTo("new", "web", "web"), strict, userTenant, ""},
		"an Ingress to a missing Service": {ingressTo("new", "none"), strict, userTenant, ""},
		"an Ingress to an ExternalName": {ingressTo("new", "db"), strict, userTenant,
			"must not route to a Service of type ExternalName"},
		"an Ingress with a path to an ExternalName": {ingressTo("new", "web", "web", "db"), strict, userTenant,
			"must not route to a Service of type ExternalName"},
		"an Ingress to an ExternalName, if allowed": {ingressTo("new", "db"), permissive, userTenant, ""},
		"the same by a user of the provider": {ingressTo("new", "db"), strict, "alice",
			"must not route to a Service of type ExternalName"},
		"an ExternalName for pods":    {serviceOfType("cache", externalName), strict, userTenant, ""},
		"a Service behind an Ingress": {serviceOfType("api", clusterIP), strict, userTenant, ""},
		"an ExternalName behind an Ingress": {serviceOfType("web", externalName), strict, userTenant,
			"that is an Ingress backend must not be of type ExternalName"},
		"an ExternalName behind a path of an Ingress": {serviceOfType("api", externalName), strict, userTenant,
			"that is an Ingress backend must not be of type ExternalName"},
		"an ExternalName behind an Ingress, if allowed": {serviceOfType("api", externalName), permissive, userTenant, ""},
	} {
		t.Run(label, func(t *testing.T) {
			got := validate(t, policies, policyRequest{username: row.user, object: row.object, namespace: row.namespace, existing: existing})
			if (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("%s: got %q, want %q", label, got, row.want)
			}
		})
	}
}

// If an Ingress and the ExternalName Service that it routes to are created together, only that Ingress is deleted.
func TestExternalNameController(t *testing.T) {
	for names, want := range map[v1alpha1.ExternalNames][]string{
		v1alpha1.ExternalNamesRefused: {"other"}, v1alpha1.ExternalNamesAllowed: {"both", "other"},
	} {
		t.Run(string(names), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := informertest.NewClientset(ingressNamespace(names))
				c := NewCaches(client, func() {}, func(_, _ *corev1.Node) {}, func(types.UID, *corev1.Pod) {})
				ctx, cancel := context.WithCancel(t.Context())
				var done sync.WaitGroup
				done.Go(func() { c.Run(ctx) })
				defer func() {
					cancel()
					done.Wait()
				}()

				synctest.Wait()
				for _, o := range []*networkingv1.Ingress{ingressTo("both", "web", "db"), ingressTo("other", "web")} {
					if _, err := client.NetworkingV1().Ingresses("shop").Create(ctx, o, metav1.CreateOptions{}); err != nil {
						t.Fatal(err)
					}
				}

				if _, err := client.CoreV1().Services("shop").Create(ctx, serviceOfType("db", corev1.ServiceTypeExternalName),
					metav1.CreateOptions{}); err != nil {
					t.Fatal(err)
				}

				<-time.After(2 * externalNameCheckDelay)
				synctest.Wait()
				left, err := client.NetworkingV1().Ingresses("shop").List(ctx, metav1.ListOptions{})
				if err != nil {
					t.Fatal(err)
				}

				var got []string
				for _, in := range left.Items {
					got = append(got, in.Name)
				}

				slices.Sort(got)
				if !slices.Equal(got, want) {
					t.Errorf("%s: Ingresses %v are left, want %v", names, got, want)
				}
			})
		})
	}
}
