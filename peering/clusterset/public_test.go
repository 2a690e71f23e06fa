package clusterset

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func annotatedExport(key, value string) *mcs.ServiceExport {
	return &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "1",
		Annotations: map[string]string{key: value}}}
}

func TestPublicNames(t *testing.T) {
	long := strings.Repeat("a", 64)
	for name, row := range map[string]struct {
		annotation     string
		names, invalid []string
	}{
		"none":               {"", nil, nil},
		"only commas":        {" , ,", nil, nil},
		"one":                {"shop.example.com", []string{"shop.example.com"}, nil},
		"several":            {" shop.example.com,www.example.com ", []string{"shop.example.com", "www.example.com"}, nil},
		"duplicates":         {"Shop.example.com.,shop.example.com", []string{"shop.example.com"}, nil},
		"a wildcard":         {"*.example.com", []string{"*.example.com"}, nil},
		"a star elsewhere":   {"a.*.com", nil, []string{"a.*.com"}},
		"one is invalid":     {"shop_1.example.com,www.example.com", []string{"www.example.com"}, []string{"shop_1.example.com"}},
		"a URL":              {"https://shop.example.com", nil, []string{"https://shop.example.com"}},
		"an address":         {"192.0.2.1", nil, []string{"192.0.2.1"}},
		"one label":          {"shop", nil, []string{"shop"}},
		"an empty label":     {"shop..com", nil, []string{"shop..com"}},
		"a label too long":   {long + ".com", nil, []string{long + ".com"}},
		"name too long":      {strings.Repeat("a.", 130) + "com", nil, []string{strings.Repeat("a.", 130) + "com"}},
		"nothing but a star": {"*", nil, []string{"*"}},
	} {
		t.Run(name, func(t *testing.T) {
			names, invalid := PublicNames(annotatedExport(v1alpha1.AnnotationDNSName, row.annotation))
			if !slices.Equal(names, row.names) || !slices.Equal(invalid, row.invalid) {
				t.Errorf("%q, invalid %q; want %q and %q", names, invalid, row.names, row.invalid)
			}
		})
	}
}

func TestProperties(t *testing.T) {
	got, invalid := Properties(annotatedExport(v1alpha1.AnnotationDNSProperties, "aws/health-check-id=1=2, aws/weight=3,alias,=x"))
	if diff := cmp.Diff([]Property{{"aws/health-check-id", "1=2"}}, got); diff != "" ||
		!slices.Equal(invalid, []string{"aws/weight=3", "alias", "=x"}) {
		t.Errorf("invalid %q; %s", invalid, diff)
	}
}

// The Service's own addresses take precedence over those of Ingresses.
func TestExternalTargetOf(t *testing.T) {
	balancer := func(at ...corev1.LoadBalancerIngress) *corev1.Service {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"},
			Status: corev1.ServiceStatus{LoadBalancer: corev1.LoadBalancerStatus{Ingress: at}}}
	}
	backend := networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: "web"}}
	ingress := func(host string) []*networkingv1.Ingress {
		return []*networkingv1.Ingress{{
			Spec: networkingv1.IngressSpec{Rules: []networkingv1.IngressRule{{Host: host, IngressRuleValue: networkingv1.IngressRuleValue{
				HTTP: &networkingv1.HTTPIngressRuleValue{Paths: []networkingv1.HTTPIngressPath{{Backend: backend}}},
			}}}},
			Status: networkingv1.IngressStatus{LoadBalancer: networkingv1.IngressLoadBalancerStatus{Ingress: []networkingv1.IngressLoadBalancerIngress{{IP: "192.0.2.9"}}}},
		}}
	}

	clusterIP := balancer()
	byDefault := ingress("other.example.com")
	byDefault[0].Spec.DefaultBackend = &backend
	external := balancer()
	external.Spec.ExternalIPs = []string{"198.51.100.1"}

	for name, row := range map[string]struct {
		service   *corev1.Service
		ingresses []*networkingv1.Ingress
		want      string // addresses and host, separated by spaces
	}{
		"no address yet": {balancer(), nil, ""},
		"addresses": {balancer(corev1.LoadBalancerIngress{IP: "192.0.2.2"},
			corev1.LoadBalancerIngress{IP: "192.0.2.1"}, corev1.LoadBalancerIngress{IP: "2001:db8::1"}), nil,
			"192.0.2.1 192.0.2.2 2001:db8::1"},
		"a host name": {balancer(corev1.LoadBalancerIngress{Hostname: "a.elb.example.net"}),
			ingress(""), "a.elb.example.net"},
		"an address and a host name": {balancer(corev1.LoadBalancerIngress{IP: "192.0.2.1", Hostname: "a.elb.example.net"}),
			nil, "192.0.2.1"},
		"two host names": {balancer(corev1.LoadBalancerIngress{Hostname: "b.example.net"},
			corev1.LoadBalancerIngress{Hostname: "a.example.net"}), nil, "a.example.net"},
		"the public name itself":      {balancer(corev1.LoadBalancerIngress{Hostname: "shop.example.com"}), nil, ""},
		"external addresses":          {external, nil, "198.51.100.1"},
		"behind an Ingress":           {clusterIP, ingress("shop.example.com"), "192.0.2.9"},
		"Ingress for all hosts":       {clusterIP, ingress(""), "192.0.2.9"},
		"Ingress with a wildcard":     {clusterIP, ingress("*.example.com"), "192.0.2.9"},
		"Ingress default backend":     {clusterIP, byDefault, "192.0.2.9"},
		"Ingress for other hosts":     {clusterIP, ingress("other.example.com"), ""},
		"Ingress for another Service": {&corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "db"}}, ingress(""), ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := ExternalTargetOf("shop.example.com", row.service, row.ingresses)
			var all []string
			for _, a := range got.Addresses {
				all = append(all, a.String())
			}
			if text := strings.TrimSpace(strings.Join(all, " ") + " " + got.Host); text != row.want {
				t.Errorf("%q, want %q", text, row.want)
			}
		})
	}

	if got := Backends(byDefault[0]); !slices.Equal(got, []string{"web"}) {
		t.Errorf("backends %q, want web", got)
	}
}

func TestWeight(t *testing.T) {
	for name, row := range map[string]struct {
		ready, total, before, want int
	}{
		"equals the ready pods": {3, 10, 0, 3},
		"no pod is ready":       {0, 10, 5, 0},
		"no pod anywhere":       {0, 0, 0, 0},
		"first ready pods":      {2, 2, 0, 2},
		"one pod added to few":  {4, 8, 3, 4},
		"one pod added to many": {31, 40, 30, 30},
		"grown by 10%":          {33, 40, 30, 30},
		"grown by over 10%":     {34, 40, 30, 34},
		"shrunk by over 10%":    {26, 40, 30, 26},
		"maximum weight":        {255, 255, 0, 255},
		"scaled down":           {300, 1200, 0, 63},
		"not scaled down to 0":  {1, 4000, 0, 1},
		"none of many":          {0, 4000, 9, 0},
		"stale total":           {600, 300, 0, 255},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Weight(row.ready, row.total, row.before); got != row.want {
				t.Errorf("%d, want %d", got, row.want)
			}
		})
	}
}

// Offloaded pods count for their home cluster even if its exported slices omit them. Exports without a public name do
// not count.
func TestPublicEndpoints(t *testing.T) {
	slice := &discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{
		{Addresses: []string{"10.1.0.1"}}, {Addresses: []string{"100.64.0.1"}},
		{Addresses: []string{"100.64.0.2"}, Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(false)}},
	}}
	second := slice.DeepCopy()
	second.AddressType = discoveryv1.AddressTypeIPv6

	service := &corev1.Service{Spec: corev1.ServiceSpec{ClusterIP: "10.96.0.1"}}
	home, _ := NewExport(annotatedExport(v1alpha1.AnnotationDNSName, "shop.example.com"), service,
		[]*discoveryv1.EndpointSlice{slice, second})
	private, _ := NewExport(annotatedExport("a", "b"), service, []*discoveryv1.EndpointSlice{slice})
	home.Slices = nil
	if got := PublicEndpoints([]ClusterExport{{Cluster: "home", Export: home}, {Cluster: "west", Export: private},
		{Cluster: "far", Export: Export{Public: -7}}}); got != 2 {
		t.Errorf("%d endpoints, want 2", got)
	}
}

// Records round-trip through a DNSEndpoint, and only changes to a non-zero weight can wait.
func TestRecords(t *testing.T) {
	to := func(service corev1.ServiceSpec) ExternalTarget {
		return ExternalTargetOf("shop.example.com", &corev1.Service{Spec: service}, nil)
	}
	both := to(corev1.ServiceSpec{ExternalIPs: []string{"192.0.2.1", "2001:db8::1"}})
	health := []Property{{"aws/health-check-id", "7"}}

	have := Records("shop.example.com", "east", both, 3, health)
	want := []Record{
		{"shop.example.com", "A", []string{"192.0.2.1"}, "east", 30, []Property{{"aws/weight", "3"}, health[0]}},
		{"shop.example.com", "AAAA", []string{"2001:db8::1"}, "east", 30, []Property{{"aws/weight", "3"}, health[0]}},
	}
	if diff := cmp.Diff(want, have); diff != "" {
		t.Error(diff)
	}

	object, err := DNSEndpoint(annotatedExport("a", "b"), have)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(have, RecordsOf(object)); diff != "" || WeightOf(have) != 3 || object.GetOwnerReferences()[0].UID != "1" {
		t.Errorf("%+v: %s", object, diff)
	}
	if host := Records("shop.example.com", "east", ExternalTarget{Host: "a.example.net"}, 1, nil); len(host) != 1 ||
		host[0].RecordType != "CNAME" {
		t.Errorf("%+v", host)
	}

	for name, row := range map[string]struct {
		next []Record
		wait bool
	}{
		"another weight": {Records("shop.example.com", "east", both, 5, health), true},
		"no pod":         {Records("shop.example.com", "east", both, 0, health), false},
		"another address": {Records("shop.example.com", "east",
			to(corev1.ServiceSpec{ExternalIPs: []string{"192.0.2.1"}}), 5, health), false},
		"another property": {Records("shop.example.com", "east", both, 3, nil), false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := CanWait(have, row.next); got != row.wait {
				t.Errorf("%s can wait: %t, want %t", name, got, row.wait)
			}
		})
	}
}
