package view

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func runningPod(namespace, ip string, edit func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, CreationTimestamp: metav1.NewTime(time.Unix(1000, 0))},
		Status:     corev1.PodStatus{Phase: corev1.PodRunning, PodIPs: []corev1.PodIP{{IP: ip}}},
	}
	if edit != nil {
		edit(p)
	}
	return p
}

func TestTenantPods(t *testing.T) {
	p := &v1alpha1.Peering{Status: v1alpha1.PeeringStatus{Tenant: &v1alpha1.Tenant{Namespaces: []v1alpha1.TenantNamespace{
		{Name: "app", RemoteName: "app-1"}, {Name: "same", RemoteName: "same"},
	}}}}
	pods := []*corev1.Pod{
		runningPod("app-1", "10.1.1.5", nil),
		runningPod("same", "10.1.1.4", nil),
		runningPod("others", "10.1.1.6", func(p *corev1.Pod) { p.Labels = map[string]string{v1alpha1.LabelOrigin: "forged"} }),
		runningPod("app-1", "192.0.2.1", func(p *corev1.Pod) { p.Spec.HostNetwork = true }),
		runningPod("app-1", "10.1.1.7", func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded }),
		runningPod("app-1", "10.1.1.8", nil),
		runningPod("others", "10.1.1.8", func(p *corev1.Pod) { p.CreationTimestamp = metav1.NewTime(time.Unix(2000, 0)) }),
	}

	namespaces, twins := tenantPods(p, pods)
	if want := map[string]string{"app": "app-1", "same": "same"}; !maps.Equal(namespaces, want) {
		t.Errorf("namespaces %v, want %v", namespaces, want)
	}
	if want := []netip.Addr{netip.MustParseAddr("10.1.1.4"), netip.MustParseAddr("10.1.1.5")}; !slices.Equal(twins, want) {
		t.Errorf("twins %v, want %v", twins, want)
	}
	if namespaces, twins := tenantPods(&v1alpha1.Peering{}, pods); namespaces != nil || twins != nil {
		t.Errorf("without a tenant: %v, %v", namespaces, twins)
	}
}

func TestServiceAddresses(t *testing.T) {
	svc := func(namespace, home, here string) *corev1.Service {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace,
			Annotations: map[string]string{v1alpha1.AnnotationOriginAddress: home}},
			Spec: corev1.ServiceSpec{ClusterIP: here}}
	}

	got := serviceAddresses(map[string]string{"shop": "shop-1", "bank": "bank-1"}, []*corev1.Service{
		svc("shop-1", "10.96.0.7", "10.3.0.7"), svc("bank-1", "10.96.0.5", "10.3.0.9"), svc("others", "10.96.0.8", "10.3.0.8"),
		svc("shop-1", "10.96.0.6", "10.3.0.1"), svc("bank-1", "10.96.0.6", "10.3.0.2"),
		svc("shop-1", "no address", "10.3.0.3"), svc("shop-1", "fd00::1", "10.3.0.4"),
	})

	want := []ServiceAddress{
		{netip.MustParseAddr("10.96.0.5"), netip.MustParseAddr("10.3.0.9")},
		{netip.MustParseAddr("10.96.0.7"), netip.MustParseAddr("10.3.0.7")},
	}
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestDropConflictingServices(t *testing.T) {
	service := func(text string) ServiceAddress { return ServiceAddress{Home: netip.MustParseAddr(text)} }
	s := Snapshot{Pods: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}, Peers: []Peer{
		{Services: []ServiceAddress{service("10.1.0.7"), service("10.2.0.7"), service("100.64.0.7")}},
		{Remote: []address.Alias{{Range: netip.MustParsePrefix("10.244.0.0/16"), As: netip.MustParsePrefix("100.64.0.0/16")}}},
	}}
	s.dropConflictingServices()
	if got := s.Peers[0].Services; !slices.Equal(got, []ServiceAddress{service("10.2.0.7")}) {
		t.Errorf("remaining Services: %v", got)
	}
}

// TestExternalPorts checks that external hosts are allowed on the ports of the Services that a peer may use, if the
// peer has accepted their CIDR.
func TestExternalPorts(t *testing.T) {
	node := "a"
	udp := corev1.ProtocolUDP
	slice := func(edit func(*discoveryv1.EndpointSlice)) *discoveryv1.EndpointSlice {
		s := &discoveryv1.EndpointSlice{
			ObjectMeta:  metav1.ObjectMeta{Namespace: "shop", Labels: map[string]string{discoveryv1.LabelServiceName: "legacy"}},
			AddressType: discoveryv1.AddressTypeIPv4,
			Ports:       []discoveryv1.EndpointPort{{Port: ptr.To(int32(80))}, {Port: ptr.To(int32(53)), Protocol: &udp}},
			Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.77.7.7"}}, {Addresses: []string{"10.78.0.1"}},
				{Addresses: []string{"10.77.7.8"}, NodeName: &node}},
		}

		if edit != nil {
			edit(s)
		}
		return s
	}

	accepted := []address.Alias{{Range: netip.MustParsePrefix("10.77.0.0/16"), As: netip.MustParsePrefix("100.64.0.0/16")}}
	borrows := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}},
		Status: v1alpha1.PeeringStatus{Nodes: []v1alpha1.VirtualNode{{Name: "far"}}}}
	host := netip.MustParseAddr("10.77.7.7")
	for name, row := range map[string]struct {
		peering *v1alpha1.Peering
		slice   *discoveryv1.EndpointSlice
		want    []AllowedPort
	}{
		"an external host": {borrows, slice(nil), []AllowedPort{{host, 17, 53}, {host, 6, 80}}},
		"a pod in another peer": {borrows, slice(func(s *discoveryv1.EndpointSlice) {
			s.Endpoints[0].NodeName = ptr.To("virtual")
		}), []AllowedPort{{host, 17, 53}, {host, 6, 80}}},
		"a peer that borrows": {&v1alpha1.Peering{}, slice(nil), nil},
		"a tenant's slice":    {borrows, slice(func(s *discoveryv1.EndpointSlice) { s.Labels[v1alpha1.LabelOrigin] = "x" }), nil},
		"the API server": {borrows, slice(func(s *discoveryv1.EndpointSlice) {
			s.Namespace = "default"
			s.Labels[discoveryv1.LabelServiceName] = "kubernetes"
		}), nil},
	} {
		t.Run(name, func(t *testing.T) {
			in := input{slices: []*discoveryv1.EndpointSlice{row.slice}, nodes: []*corev1.Node{
				{ObjectMeta: metav1.ObjectMeta{Name: node}},
				{ObjectMeta: metav1.ObjectMeta{Name: "virtual", Labels: map[string]string{v1alpha1.LabelPeer: "west"}}},
			}}
			if got := externalPorts(row.peering, trimmed(in), accepted, nil); !slices.Equal(got, row.want) {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

// TestDNSUpstreams checks that agents use the upstreams that the controller reports, and the kube-dns Service.
func TestDNSUpstreams(t *testing.T) {
	withUpstream := func(upstream ...string) *v1alpha1.Peering {
		return &v1alpha1.Peering{Status: v1alpha1.PeeringStatus{Tenant: &v1alpha1.Tenant{DNS: &v1alpha1.TenantDNS{Upstream: upstream}}}}
	}
	kubeDNS := []*corev1.Service{
		{Spec: corev1.ServiceSpec{ClusterIPs: []string{"10.2.0.10", "fd00::a"}}},
		{Spec: corev1.ServiceSpec{ClusterIPs: []string{corev1.ClusterIPNone}}},
	}
	for name, row := range map[string]struct {
		peerings []*v1alpha1.Peering
		services []*corev1.Service
		want     string
	}{
		"a controller of an earlier version": {[]*v1alpha1.Peering{{}, withUpstream()}, kubeDNS, "[10.2.0.10:53 [fd00::a]:53]"},
		"another Service": {[]*v1alpha1.Peering{withUpstream("10.43.0.10:53"),
			withUpstream("10.43.0.10:53")}, nil, "[10.43.0.10:53]"},
		"a node-local cache": {[]*v1alpha1.Peering{withUpstream("169.254.20.10:53")}, kubeDNS,
			"[10.2.0.10:53 [fd00::a]:53 169.254.20.10:53]"},
		"only a node-local cache": {[]*v1alpha1.Peering{withUpstream("169.254.20.10:53")}, nil, "[169.254.20.10:53]"},
		"invalid addresses":       {[]*v1alpha1.Peering{withUpstream("dns.internal", "10.43.0.10")}, nil, "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := fmt.Sprint(dnsUpstreams(row.peerings, row.services)); got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}

// TestNonTenantPodIPs checks which pods may not reach the peer: all known pods except its own and its ingress
// controller's.
func TestNonTenantPodIPs(t *testing.T) {
	tenants := &v1alpha1.Tenant{Namespaces: []v1alpha1.TenantNamespace{{Name: "app", RemoteName: "app-1"}}}
	controller := func(name, class string) *corev1.Namespace {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name,
			Labels: map[string]string{v1alpha1.LabelIngressController: class}}}
	}

	in := input{
		pods: []*corev1.Pod{runningPod("app-1", "10.1.1.5", nil), runningPod("app-2", "10.1.1.6", nil)},
		localPods: []*corev1.Pod{runningPod("db", "10.1.1.7", nil), runningPod("ingress-public", "10.1.1.8", nil),
			runningPod("ingress-private", "10.1.1.9", nil)},
		ingressNamespaces: []*corev1.Namespace{controller("ingress-public", "public"), controller("ingress-private", "private")},
	}

	for name, row := range map[string]struct {
		spec v1alpha1.PeeringSpec
		want []string
	}{
		"shares": {v1alpha1.PeeringSpec{Share: &v1alpha1.Share{}},
			[]string{"10.1.1.6", "10.1.1.7", "10.1.1.8", "10.1.1.9"}},
		"serves Ingresses": {v1alpha1.PeeringSpec{Share: &v1alpha1.Share{IngressClassName: "public"}},
			[]string{"10.1.1.6", "10.1.1.7", "10.1.1.9"}},
		"unlabelled ingress controller": {v1alpha1.PeeringSpec{Share: &v1alpha1.Share{IngressClassName: "other"}}, nil},
		"borrows too":                   {v1alpha1.PeeringSpec{Share: &v1alpha1.Share{}, Borrow: &v1alpha1.Borrow{}}, nil},
		"borrows":                       {v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, a := range nonTenantPodIPs(&v1alpha1.Peering{Spec: row.spec,
				Status: v1alpha1.PeeringStatus{Tenant: tenants}}, trimmed(in)) {
				got = append(got, a.String())
			}
			if !slices.Equal(got, row.want) {
				t.Errorf("non-tenant pods %v, want %v", got, row.want)
			}
		})
	}
}
