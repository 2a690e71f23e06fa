package tenant

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestTenant_NamespaceNames(t *testing.T) {
	one := Tenant{Peering: "home", consumer: "id-1"}
	two := Tenant{Peering: "other", consumer: "id-2"}
	long := strings.Repeat("a", 63)
	names := map[string]string{}
	for what, name := range map[string]string{
		"shop of one": one.namespaceName("shop"), "shop of two": two.namespaceName("shop"), "blog of one": one.namespaceName("blog"),
		"a long name": one.namespaceName(long), "another long name": one.namespaceName(long[:62] + "b"),
		"a long name of two": two.namespaceName(long),
	} {
		if !isValidNamespace(name) {
			t.Errorf("%s: %q is not a valid namespace name", what, name)
		}
		if other := names[name]; other != "" {
			t.Errorf("%s and %s have the same name %q", what, other, name)
		}
		names[name] = what
	}

	if got := one.namespaceName("shop"); got != one.namespaceName("shop") || !strings.HasPrefix(got, "shop-") {
		t.Errorf("namespace shop is %q: it should be recognised, and stay the same", got)
	}
}

// An upgraded provider must find the objects that it created before.
func TestTenant_NamesAreFixed(t *testing.T) {
	one := Tenant{Peering: "home", consumer: "6f1c3a52-64a9-4d53-8b49-0d6e4b0f1a11"}
	got := []string{one.Namespace(), one.clusterObjectName(), one.namespaceName("shop"),
		one.namespaceName(strings.Repeat("long-", 12) + "end")}
	want := []string{"spillway-tenant-home", "spillway-tenant-home", "shop-71d061c1",
		"long-long-long-long-long-long-long-long-long--e4855d75-71d061c1"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("names (-want +got):\n%s", diff)
	}
}

// A tenant has no cluster-wide permission except to read its own Peering.
func TestTenant_RBAC(t *testing.T) {
	id := Tenant{Peering: "home", consumer: "id-1"}.identity()
	if len(id.clusterRole.Rules) != 1 {
		t.Fatalf("%d cluster-wide rules, want 1", len(id.clusterRole.Rules))
	}

	rule := id.clusterRole.Rules[0]
	if !slices.Equal(rule.ResourceNames, []string{"home"}) || !slices.Equal(rule.Resources, []string{"peerings"}) ||
		!slices.Equal(rule.Verbs, []string{"get", "list", "watch"}) {
		t.Errorf("cluster-wide rule %+v", rule)
	}

	bound := map[string]string{}
	for _, b := range id.bindings {
		bound[*b.Subjects[0].Name] = *b.RoleRef.Name
	}

	if *id.usage.Namespace != v1alpha1.SystemNamespace || *id.usage.Name != "spillway-tenant-home" || *id.usage.RoleRef.Name != roleUsage ||
		*id.usage.Subjects[0].Name != v1alpha1.TenantAccount || *id.usage.Subjects[0].Namespace != "spillway-tenant-home" {
		t.Errorf("usage RoleBinding: %+v", id.usage)
	}

	want := map[string]string{v1alpha1.TenantAccount: roleIdentity, accountRenewal: roleRenewal, accountSpillwayd: roleTenant}
	if diff := cmp.Diff(want, bound); diff != "" {
		t.Errorf("roles in the namespace of the identity (-want +got):\n%s", diff)
	}
}

func TestTenant_AllObjectsAreLabeled(t *testing.T) {
	one := Tenant{Peering: "home", consumer: "id-1"}
	id := one.identity()
	h := one.namespaceObjects("shop")
	quota := one.quota("shop-x", amounts{corev1.ResourceCPU: 1000})
	for what, labels := range map[string]map[string]string{
		"the identity's namespace": id.namespace.Labels, "its Secret": one.credential("x").Labels,
		"its requests": id.configMaps[0].Labels, "its network": id.configMaps[1].Labels, "its rotation": id.configMaps[2].Labels,
		"its account": one.account("x").Labels,
		"its binding": id.bindings[0].Labels, "its other binding": id.bindings[1].Labels,
		"its usage binding": id.usage.Labels,
		"its cluster role":  id.clusterRole.Labels, "its cluster binding": id.clusterBinding.Labels,
		"a namespace": h.namespace.Labels, "its role binding": h.binding.Labels, "its defaults": h.limitRange.Labels,
		"its network policy": h.policies[0].Labels, "its other network policy": h.policies[1].Labels, "its quota": quota.Labels,
	} {
		t.Run(what, func(t *testing.T) {
			if labels[v1alpha1.LabelTenant] != "id-1" {
				t.Errorf("%s does not carry %s=id-1, so un-peering would leave it: %v", what, v1alpha1.LabelTenant, labels)
			}
		})
	}
}

func TestTenant_PodSecurity(t *testing.T) {
	for level, want := range map[v1alpha1.PodSecurityLevel]string{"": "baseline", v1alpha1.PodSecurityRestricted: "restricted"} {
		t.Run(string(level), func(t *testing.T) {
			h := Tenant{Peering: "home", consumer: "id-1", share: v1alpha1.Share{PodSecurity: level}}.namespaceObjects("shop")
			if got := h.namespace.Labels[labelPodSecurity]; got != want {
				t.Errorf("level %q becomes %q, want %q", level, got, want)
			}
		})
	}
}

// The admission policy reads the class from a namespace label, so a change of the class rewrites the namespace.
func TestTenant_IngressClass(t *testing.T) {
	withClass := func(class string) Tenant {
		return Tenant{Peering: "home", consumer: "id-1", share: v1alpha1.Share{IngressClassName: class}}
	}
	if got, found := withClass("").namespaceObjects("shop").namespace.Labels[v1alpha1.LabelIngressClass]; found {
		t.Errorf("no class becomes %q", got)
	}
	if got := withClass("nginx").namespaceObjects("shop").namespace.Labels[v1alpha1.LabelIngressClass]; got != "nginx" {
		t.Errorf("class nginx becomes %q", got)
	}
	if n := len(withClass("").allowedSources()); n != 1 {
		t.Errorf("%d sources without a class", n)
	}

	sources := withClass("nginx").allowedSources()
	if len(sources) != 2 || sources[1].NamespaceSelector.MatchLabels[v1alpha1.LabelIngressController] != "nginx" {
		t.Errorf("the ingress controller of class nginx cannot reach the tenant's pods: %v", sources)
	}
	if withClass("").terms() == withClass("nginx").terms() {
		t.Error("a namespace would not be written again when the class changes")
	}
	if labels := withClass("nginx").labels(); len(labels) != 1 {
		t.Errorf("other objects of the tenant get %v too", labels)
	}
}

// The provider's NetworkPolicies allow no traffic to a pod that the tenant's own policies select.
func TestTenant_Policies(t *testing.T) {
	policies := Tenant{Peering: "home", consumer: "id-1", cidrs: []string{"100.71.0.0/16"}}.namespaceObjects("shop").policies
	got := map[string]string{}
	for _, p := range policies {
		if len(p.Spec.PolicyTypes) != 1 || p.Spec.PolicyTypes[0] != networkingv1.PolicyTypeIngress ||
			len(p.Spec.PodSelector.MatchExpressions) != 1 {
			t.Fatalf("policy %s: %+v", *p.Name, p.Spec)
		}

		pods := p.Spec.PodSelector.MatchExpressions[0]
		sources := 0
		for _, rule := range p.Spec.Ingress {
			sources += len(rule.From)
		}
		got[*p.Name] = fmt.Sprintf("%s %s: %d rules, %d sources", *pods.Key, *pods.Operator, len(p.Spec.Ingress), sources)
	}

	want := map[string]string{
		"spillway":          "spillway.dev/isolated DoesNotExist: 1 rules, 2 sources",
		"spillway-isolated": "spillway.dev/isolated Exists: 0 rules, 0 sources",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("policies (-want +got):\n%s", diff)
	}
}

// A change of the consumer's CIDRs or of the Pod Security level changes the terms, so that namespaces are rewritten at
// once.
func TestTenant_TermsChange(t *testing.T) {
	before := Tenant{}
	for what, after := range map[string]Tenant{
		"CIDRs": {cidrs: []string{"100.71.0.0/16"}}, "pod security": {share: v1alpha1.Share{PodSecurity: v1alpha1.PodSecurityRestricted}},
	} {
		t.Run(what, func(t *testing.T) {
			if after.terms() == before.terms() {
				t.Errorf("%s: the terms stay %+v", what, after.terms())
			}
		})
	}
}

// A tenant never gets a namespace name with a well-known meaning.
func TestTenant_AllowsUnsuffixed(t *testing.T) {
	same := Tenant{share: v1alpha1.Share{NamespaceNames: v1alpha1.NamespaceNamesSameIfFree}}
	for homeName, want := range map[string]bool{
		"shop": true, "default": false, "kube-system": false, "kube-public": false, "spillway-system": false, "spillway-tenant-x": false,
		"kubernetes-dashboard": true,
	} {
		t.Run(homeName, func(t *testing.T) {
			if got := same.allowsUnsuffixed(homeName); got != want {
				t.Errorf("%s: %v, want %v", homeName, got, want)
			}
			if (Tenant{}).allowsUnsuffixed(homeName) {
				t.Errorf("%s is allowed although the share does not permit it", homeName)
			}
		})
	}

	chosen := Tenant{consumer: "id-1", names: map[string]string{"shop": "shop"}}
	if got := chosen.namespaceName("shop"); got != "shop" {
		t.Errorf("a chosen name became %q", got)
	}
	if (Tenant{share: v1alpha1.Share{NamespaceNames: v1alpha1.NamespaceNamesSameIfFree}}).allowsUnsuffixed(v1alpha1.RequestedNamespace("shop", "Chosen/../x")) {
		t.Error("an invalid name is allowed")
	}
}

func TestTenant_QuotaCountsRequests(t *testing.T) {
	quota := Tenant{consumer: "id-1"}.quota("shop-x", amounts{
		corev1.ResourceCPU: 1500, corev1.ResourceMemory: 1 << 30 * 1000, corev1.ResourcePods: 7000, "example.org/gpu": 2000,
	})
	got := map[string]string{}
	for name, q := range *quota.Spec.Hard {
		if _, any := objectCountLimits()[name]; !any {
			got[string(name)] = q.String()
		}
	}

	want := map[string]string{"requests.cpu": "1500m", "requests.memory": "1Gi", "pods": "7", "requests.example.org/gpu": "2",
		"services.nodeports": "0", "services.loadbalancers": "0"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("quota (-want +got):\n%s", diff)
	}
}

// Invalid names from the consumer are skipped.
func TestRequestedNamespaces(t *testing.T) {
	for name, row := range map[string]struct {
		requested []string
		want      []string
	}{
		"nothing":       {nil, nil},
		"two, sorted":   {[]string{"shop", "blog"}, []string{"blog", "shop"}},
		"invalid names": {[]string{"shop", "Shop", "..", "a.b", "-x", "", strings.Repeat("a", 64)}, []string{"shop"}},
		// becomes kube-system-HASH, which has no special meaning
		"names of the system": {[]string{"kube-system"}, []string{"kube-system"}},
	} {
		t.Run(name, func(t *testing.T) {
			cm := &corev1.ConfigMap{Data: map[string]string{}}
			for _, key := range row.requested {
				cm.Data[key] = "ignored"
			}
			if diff := cmp.Diff(row.want, requestedNamespaces(cm)); diff != "" {
				t.Errorf("namespaces (-want +got):\n%s", diff)
			}
		})
	}

	if got := requestedNamespaces(nil); got != nil {
		t.Errorf("no ConfigMap: %v", got)
	}
}

func TestAmounts_RoundTrip(t *testing.T) {
	in := corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("1500m"), corev1.ResourceMemory: resource.MustParse("3Gi"),
		corev1.ResourcePods: resource.MustParse("110"),
	}
	for name, q := range amountsOf(in).list() {
		if want := in[name]; q.Cmp(want) != 0 || q.String() != want.String() {
			t.Errorf("%s: %s becomes %s", name, want.String(), q.String())
		}
	}
}

// A namespace is needed until the tenant releases it.
func TestNeededNamespaces(t *testing.T) {
	have := []*corev1.Namespace{{ObjectMeta: metav1.ObjectMeta{Name: "spillway-tenant-home", UID: "uid-identity"}}}
	for _, homeName := range []string{"a", "b"} {
		have = append(have, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
			Name: homeName + "-x", UID: types.UID("uid-" + homeName),
			Annotations: map[string]string{v1alpha1.AnnotationOriginNamespace: homeName},
		}})
	}

	requestsWith := func(released string, names ...string) *corev1.ConfigMap {
		return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationReleased: released}},
			Data: peeringtest.NamespaceRequests(names...)}
	}
	for name, row := range map[string]struct {
		requests *corev1.ConfigMap
		want     string
	}{
		"one more is requested":             {requestsWith("", "a", "b", "c"), "a b c"},
		"the ConfigMap was deleted":         {nil, "a b"},
		"the ConfigMap was recreated empty": {requestsWith(""), "a b"},
		"one is released":                   {requestsWith("uid-b", "a"), "a"},
		"released and requested again":      {requestsWith("uid-b", "a", "b"), "a b"},
		"a deleted one is released":         {requestsWith("uid-c"), "a b"},
		"all are released":                  {requestsWith("uid-a uid-b"), ""},
		"an invalid name":                   {requestsWith("uid-a uid-b", "A.b"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := strings.Join(neededNamespaces(row.requests, have), " "); got != row.want {
				t.Errorf("needs %q, want %q", got, row.want)
			}
		})
	}
}
