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

	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func ingressTo(name string, services ...string) *networkingv1.Ingress {
	class := "nginx"
	in := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop"}, Spec: networkingv1.IngressSpec{IngressClassName: &class}}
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

func nameOnly(name string, kind corev1.ServiceType) *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop"}, Spec: corev1.ServiceSpec{Type: kind}}
}

func servedNamespace(names v1alpha1.ExternalNames) *corev1.Namespace {
	return tenantNamespace("shop", func(want *Tenant) { want.share.IngressClassName, want.ingressNames = "nginx", names })
}

// TestPolicies_IngressNames: no Ingress leads to an external name, whichever comes first. Pods may use both.
func TestPolicies_IngressNames(t *testing.T) {
	policies, name, plain := chartPolicies(t), corev1.ServiceTypeExternalName, corev1.ServiceTypeClusterIP
	strict, free := servedNamespace(v1alpha1.ExternalNamesRefused), servedNamespace(v1alpha1.ExternalNamesAllowed)
	there := []runtime.Object{nameOnly("web", plain), nameOnly("db", name), ingressTo("one", "web"), ingressTo("two", "web", "api")}
	for label, row := range map[string]struct {
		object    metav1.Object
		namespace *corev1.Namespace
		user      string
		want      string
	}{
		"an Ingress to a Service":                      {ingressTo("new", "web", "web"), strict, userTenant, ""},
		"an Ingress to a Service that is not there":    {ingressTo("new", "none"), strict, userTenant, ""},
		"an Ingress to a name":                         {ingressTo("new", "db"), strict, userTenant, "leads to no Service of type ExternalName"},
		"an Ingress with a path to a name":             {ingressTo("new", "web", "web", "db"), strict, userTenant, "leads to no Service of type ExternalName"},
		"an Ingress to a name where it may":            {ingressTo("new", "db"), free, userTenant, ""},
		"somebody of the provider makes one to a name": {ingressTo("new", "db"), strict, "alice", "leads to no Service of type ExternalName"},
		"a name for pods":                              {nameOnly("cache", name), strict, userTenant, ""},
		"a Service behind an Ingress":                  {nameOnly("api", plain), strict, userTenant, ""},
		"a name behind an Ingress":                     {nameOnly("web", name), strict, userTenant, "that an Ingress leads to is not of type ExternalName"},
		"a name behind a path of an Ingress":           {nameOnly("api", name), strict, userTenant, "that an Ingress leads to is not of type ExternalName"},
		"a name behind an Ingress where it may be":     {nameOnly("api", name), free, userTenant, ""},
	} {
		got := judge(t, policies, deed{username: row.user, object: row.object, namespace: row.namespace, there: there})
		if row.want == "" && got != "" || !strings.Contains(got, row.want) {
			t.Errorf("%s: told %q, want %q", label, got, row.want)
		}
	}
}

// TestExternal: an Ingress and a name that it leads to came in the same moment. The Ingress goes; others stay.
func TestExternal(t *testing.T) {
	for names, want := range map[v1alpha1.ExternalNames][]string{
		v1alpha1.ExternalNamesRefused: {"other"}, v1alpha1.ExternalNamesAllowed: {"both", "other"},
	} {
		synctest.Test(t, func(t *testing.T) {
			client := informertest.NewClientset(servedNamespace(names))
			c := NewCaches(client, func() {}, func(_, _ *corev1.Node) {}, func(types.UID, *corev1.Pod) {})
			ctx, cancel := context.WithCancel(t.Context())
			var done sync.WaitGroup
			done.Go(func() { c.Run(ctx) })
			defer func() { cancel(); done.Wait() }()
			synctest.Wait()
			for _, o := range []*networkingv1.Ingress{ingressTo("both", "web", "db"), ingressTo("other", "web")} {
				if _, err := client.NetworkingV1().Ingresses("shop").Create(ctx, o, metav1.CreateOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := client.CoreV1().Services("shop").Create(ctx, nameOnly("db", corev1.ServiceTypeExternalName), metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
			<-time.After(2 * namesSettle)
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
	}
}
