package tenant

import (
	"fmt"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A tenant's EndpointSlices cannot point the ingress controller at the provider's private addresses.
func TestPolicies_Endpoints(t *testing.T) {
	policies := chartPolicies(t)
	with := func(cidrs ...string) func(*Tenant) {
		return func(want *Tenant) {
			want.enforced = true
			want.cidrs = cidrs
		}
	}

	tunneled := tenantNamespace("shop", with("100.64.0.0/16", "fd42:1::/48"))
	untunneled := tenantNamespace("shop", with())
	for name, row := range map[string]struct {
		user      string
		kind      discoveryv1.AddressType
		addresses []string
		noTunnel  bool
		want      bool
	}{
		"its own cluster":       {userTenant, discoveryv1.AddressTypeIPv4, []string{"100.64.3.4"}, false, true},
		"by IPv6":               {userTenant, discoveryv1.AddressTypeIPv6, []string{"fd42:1::7"}, false, true},
		"the Internet":          {userTenant, discoveryv1.AddressTypeIPv4, []string{"203.0.113.7"}, false, true},
		"a DNS name":            {userTenant, discoveryv1.AddressTypeFQDN, []string{"db.example.com"}, false, true},
		"a pod of the provider": {userTenant, discoveryv1.AddressTypeIPv4, []string{"10.1.2.3"}, false, false},
		"one among its own": {userTenant, discoveryv1.AddressTypeIPv4,
			[]string{"100.64.3.4", "10.1.2.3"}, false, false},
		"another tenant's cluster":         {userTenant, discoveryv1.AddressTypeIPv4, []string{"100.65.3.4"}, false, false},
		"metadata of the provider's cloud": {userTenant, discoveryv1.AddressTypeIPv4, []string{"169.254.169.254"}, false, false},
		"the provider by IPv6":             {userTenant, discoveryv1.AddressTypeIPv6, []string{"fd00::1"}, false, false},
		"no Spillway tunnel":               {userTenant, discoveryv1.AddressTypeIPv4, []string{"10.1.2.3"}, true, true},
		"the EndpointSlice controller lists twins": {"system:serviceaccount:kube-system:endpointslice-controller",
			discoveryv1.AddressTypeIPv4, []string{"10.1.2.3"}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			slice := &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Name: "web-1", Namespace: "shop"}, AddressType: row.kind}
			for _, a := range row.addresses {
				slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{Addresses: []string{a}})
			}

			namespace := tunneled
			if row.noTunnel {
				namespace = untunneled
			}

			got := validate(t, policies, policyRequest{username: row.user, object: slice, namespace: namespace})
			if (got == "") != row.want || (got != "" && !strings.Contains(got, "own cluster or to the Internet")) {
				t.Errorf("got %q", got)
			}
		})
	}

	long := &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Name: "web-1", Namespace: "shop"},
		AddressType: discoveryv1.AddressTypeIPv4}
	for i := range 1000 { // the maximum size of an EndpointSlice
		long.Endpoints = append(long.Endpoints, discoveryv1.Endpoint{Addresses: []string{fmt.Sprintf("100.64.%d.%d", i/250, i%250+1)}})
	}

	if got := validate(t, policies, policyRequest{username: userTenant, object: long, namespace: tunneled}); got != "" {
		t.Errorf("a long slice: %s", got)
	}
}

// A tenant's Ingress may have only the allowed annotations.
func TestPolicies_IngressAnnotations(t *testing.T) {
	policies := chartPolicies(t)
	class := "public"
	for name, row := range map[string]struct {
		allowed, has []string
		want         bool
	}{
		"any":                   {nil, []string{"external-dns.alpha.kubernetes.io/hostname"}, true},
		"an allowed one":        {[]string{"example.com/a"}, []string{"example.com/a", "spillway.dev/origin"}, true},
		"matched by a wildcard": {[]string{"x.example.com/a", "example.com/*"}, []string{"example.com/a", "example.com/b"}, true},
		"one that looks alike":  {[]string{"example.com/a"}, []string{"example.com/ab"}, false},
		"one outside the wildcard": {[]string{"example.com/*"},
			[]string{"example.com/a", "external-dns.alpha.kubernetes.io/hostname"}, false},
		"none": {[]string{"example.com/*"}, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			namespace := tenantNamespace("shop",
				func(want *Tenant) {
					want.share.IngressClassName = class
					want.share.IngressAnnotations = row.allowed
				})

			ingress := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop",
				Annotations: map[string]string{}},
				Spec: networkingv1.IngressSpec{IngressClassName: ptr.To(class)}}
			for _, a := range row.has {
				ingress.Annotations[a] = "anything"
			}

			got := validate(t, policies, policyRequest{username: userTenant, object: ingress, namespace: namespace})
			if (got == "") != row.want || (got != "" && !strings.Contains(got, "have annotations among")) {
				t.Errorf("got %q", got)
			}
		})
	}
}

// A tenant cannot add finalizers that would block the deletion of its namespace.
func TestPolicies_Finalizers(t *testing.T) {
	policies := chartPolicies(t)
	namespace := tenantNamespace("shop", func(*Tenant) {})
	object := func(finalizers ...string) *corev1.ConfigMap {
		return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", Finalizers: finalizers}}
	}
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: object("kubernetes.io/pvc-protection").ObjectMeta}
	if got := validate(t, policies, policyRequest{username: userTenant, object: pvc, namespace: namespace}); got != "" {
		t.Errorf("a PVC with its usual finalizer: %s", got)
	}

	for name, row := range map[string]struct {
		user        string
		object, old *corev1.ConfigMap
		want        string
	}{
		"none":                        {userTenant, object(), nil, ""},
		"one of its own":              {userTenant, object("example.com/stay"), nil, "must not add finalizers"},
		"one that is added":           {userTenant, object("example.com/stay"), object(), "must not add finalizers"},
		"one that another user added": {userTenant, object("example.com/stay"), object("example.com/stay"), ""},
		"that of a PVC, which Kubernetes removes only from PVCs": {userTenant, object("kubernetes.io/pvc-protection"),
			nil, "must not add finalizers"},
		"one of the provider": {"system:serviceaccount:tools:keeper", object("example.com/stay"), object(), ""},
	} {
		t.Run(name, func(t *testing.T) {
			d := policyRequest{username: row.user, object: row.object, namespace: namespace}
			if row.old != nil {
				d.old = row.old
			}
			if got := validate(t, policies, d); (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// Even without a tunnel, a tenant's EndpointSlices cannot point the ingress controller at a private address or a DNS
// name.
func TestPolicies_IngressEndpoints(t *testing.T) {
	policies := chartPolicies(t)
	const (
		address = "share.endpointCIDRs"
		fqdn    = "must not be of type FQDN"
	)
	for name, row := range map[string]struct {
		class     string
		endpoints v1alpha1.IngressEndpoints
		cidrs     []string
		address   string
		want      string
	}{
		"a private address":                  {"public", "Restricted", nil, "10.1.2.3", address},
		"a public address":                   {"public", "Restricted", nil, "203.0.113.7", ""},
		"a DNS name":                         {"public", "Restricted", nil, "db.example.com", fqdn},
		"in a listed CIDR":                   {"public", "Restricted", []string{"10.1.0.0/16"}, "10.1.2.3", ""},
		"outside the listed CIDRs":           {"public", "Restricted", []string{"10.1.0.0/16"}, "10.2.2.3", address},
		"no Ingress is served":               {"", "Restricted", nil, "10.1.2.3", ""},
		"a tenant that predates the setting": {"public", "Any", nil, "10.1.2.3", ""},
		"a DNS name of such a tenant":        {"public", "Any", nil, "db.example.com", ""},
	} {
		t.Run(name, func(t *testing.T) {
			namespace := tenantNamespace("shop", func(want *Tenant) {
				want.enforced = true
				want.ingressEndpoints = row.endpoints
				want.share.IngressClassName = row.class
				want.share.EndpointCIDRs = row.cidrs
			})

			slice := &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Name: "web-1", Namespace: "shop"},
				AddressType: discoveryv1.AddressTypeIPv4,
				Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{row.address}}}}
			if strings.HasSuffix(row.address, ".com") {
				slice.AddressType = discoveryv1.AddressTypeFQDN
			}
			if got := validate(t, policies, policyRequest{username: userTenant, object: slice,
				namespace: namespace}); (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("refusal %q, want %q", got, row.want)
			}
		})
	}
}

// A short-lived token can request its successor only if the Peering allows that.
func TestPolicies_TokenRenewal(t *testing.T) {
	policies := chartPolicies(t)
	const credential = "system:serviceaccount:spillway-tenant-home:renewal"
	for name, row := range map[string]struct {
		renewal v1alpha1.TokenRenewal
		user    string
		refused bool
	}{
		"a token":                         {"Credential", userTenant, true},
		"the credential":                  {"Credential", credential, false},
		"a token of an early consumer":    {"Any", userTenant, false},
		"the credential of that consumer": {"Any", credential, false},
	} {
		t.Run(name, func(t *testing.T) {
			applied := Tenant{Peering: "home", consumer: "id-1", tokenRenewal: row.renewal}.identity().namespace
			namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: *applied.Name, Labels: applied.Labels,
				Annotations: applied.Annotations}}
			request := &authenticationv1.TokenRequest{ObjectMeta: metav1.ObjectMeta{Name: "consumer", Namespace: namespace.Name}}
			if got := validate(t, policies,
				policyRequest{username: row.user, object: request, namespace: namespace}); (got != "") != row.refused {
				t.Errorf("%s: refusal %q", name, got)
			}
		})
	}
}

// A tenant gets no token that never expires, and cannot fill the provider's caches.
func TestPolicies_Data(t *testing.T) {
	policies := chartPolicies(t)
	namespace := tenantNamespace("shop", func(*Tenant) {})
	plain := metav1.ObjectMeta{Name: v1alpha1.RequestsConfigMap, Namespace: "shop"}
	labelled := *plain.DeepCopy()
	labelled.Labels = map[string]string{v1alpha1.LabelTenant: "id-1"}

	configMap := func(meta metav1.ObjectMeta, keys int) metav1.Object {
		cm := &corev1.ConfigMap{ObjectMeta: meta, Data: map[string]string{}}
		for i := range keys {
			cm.Data[fmt.Sprint("n", i)] = ""
		}
		return cm
	}

	token := &corev1.Secret{ObjectMeta: plain, Type: corev1.SecretTypeServiceAccountToken}
	for name, row := range map[string]struct {
		request policyRequest
		want    string
	}{
		"an opaque Secret": {policyRequest{username: userTenant,
			object: &corev1.Secret{ObjectMeta: plain, Type: corev1.SecretTypeOpaque}}, ""},
		"a token Secret":               {policyRequest{username: userTenant, object: token}, "must not be of type"},
		"the credential, by spillwayd": {policyRequest{username: userSpillwayd, object: token}, ""},
		"a ConfigMap with the label":   {policyRequest{username: userTenant, object: configMap(labelled, 0)}, "the label"},
		"the label is added": {policyRequest{username: userTenant, object: configMap(labelled, 0),
			old: configMap(plain, 0)}, "the label"},
		"requests at the limit": {policyRequest{username: userTenant, object: configMap(labelled, 10_000),
			old: configMap(labelled, 0)}, ""},
		"requests beyond the limit": {policyRequest{username: userTenant, object: configMap(labelled, 10_001),
			old: configMap(labelled, 0)}, "at most 10000"},
		"a user's ConfigMap of that name": {policyRequest{username: userTenant, object: configMap(plain, 10_001)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			row.request.namespace = namespace
			if got := validate(t, policies, row.request); (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("%s: refusal %q, want %q", name, got, row.want)
			}
		})
	}
}
