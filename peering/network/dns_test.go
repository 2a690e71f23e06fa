package network

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestDNSConfig_TenantDNS(t *testing.T) {
	enabled := DNSConfig{
		Nameservers: []netip.Addr{netip.MustParseAddr("169.254.83.53"), netip.MustParseAddr("fd53::53")}, Domain: "cluster.local",
		Upstream: []netip.AddrPort{netip.MustParseAddrPort("10.43.0.10:53")},
	}
	noUpstream := enabled
	noUpstream.Upstream = nil

	v4 := v1alpha1.NetworkRange{CIDR: "10.1.0.0/16",
		Kind: v1alpha1.RangePods}
	v6 := v1alpha1.NetworkRange{CIDR: "fd00:1::/56", Kind: v1alpha1.RangePods}
	nodes := v1alpha1.NetworkRange{CIDR: "192.0.2.0/24", Kind: v1alpha1.RangeNodes}
	for name, row := range map[string]struct {
		config DNSConfig
		mode   v1alpha1.TunnelMode
		ranges []v1alpha1.NetworkRange
		want   string
	}{
		"IPv4 pods":         {enabled, v1alpha1.TunnelModeTunnel, []v1alpha1.NetworkRange{nodes, v4}, "169.254.83.53"},
		"IPv6 pods":         {enabled, v1alpha1.TunnelModeTunnel, []v1alpha1.NetworkRange{nodes, v6}, "fd53::53"},
		"dual stack":        {enabled, v1alpha1.TunnelModeTunnel, []v1alpha1.NetworkRange{v4, v6}, "169.254.83.53"},
		"resolver disabled": {DNSConfig{}, v1alpha1.TunnelModeTunnel, []v1alpha1.NetworkRange{v4}, ""},
		"no upstream":       {noUpstream, v1alpha1.TunnelModeTunnel, []v1alpha1.NetworkRange{v4}, ""},
		"no agents":         {enabled, v1alpha1.TunnelModeExternal, []v1alpha1.NetworkRange{v4}, ""},
		"unknown pod CIDRs": {enabled, v1alpha1.TunnelModeTunnel, nil, ""},
		"flat network":      {enabled, v1alpha1.TunnelModeTunnel, []v1alpha1.NetworkRange{nodes}, "169.254.83.53"},
	} {
		t.Run(name, func(t *testing.T) {
			status := &v1alpha1.PeeringStatus{Tunnel: &v1alpha1.TunnelStatus{Local: &v1alpha1.ClusterNetwork{Ranges: row.ranges}}}
			var want *v1alpha1.TenantDNS
			if row.want != "" {
				want = &v1alpha1.TenantDNS{Nameservers: []string{row.want}, ClusterDomain: "cluster.local",
					Upstream: []string{"10.43.0.10:53"}}
			}

			got := row.config.TenantDNS(&v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: row.mode}}, status)
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("announced (-want +got):\n%s", diff)
			}
		})
	}

	if got := enabled.TenantDNS(&v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{}}, &v1alpha1.PeeringStatus{}); got != nil {
		t.Errorf("without a status: %v", got)
	}
}

// The Services are those that each distribution installs in kube-system.
func TestDNSServices(t *testing.T) {
	service := func(name, app, address string, ports ...int32) corev1.Service {
		svc := corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"k8s-app": app}},
			Spec: corev1.ServiceSpec{ClusterIPs: []string{address}}}
		for _, p := range ports {
			svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Port: p, Protocol: corev1.ProtocolUDP},
				corev1.ServicePort{Port: p, Protocol: corev1.ProtocolTCP})
		}
		return svc
	}

	others := []corev1.Service{service("metrics-server", "metrics-server", "10.43.0.3", 443),
		service("coredns-metrics", "kube-dns", "10.43.0.4", 9153),
		service("external-dns", "bind", "10.43.0.5", 53), service("node-local-dns", "kube-dns", corev1.ClusterIPNone, 53)}
	for name, row := range map[string]struct {
		service corev1.Service
		want    string
	}{
		"kubeadm":        {service("kube-dns", "kube-dns", "10.43.0.10", 53, 9153), "[10.43.0.10:53]"},
		"RKE2":           {service("rke2-coredns-rke2-coredns", "kube-dns", "10.43.0.10", 53), "[10.43.0.10:53]"},
		"unlabeled":      {service("kube-dns", "", "10.43.0.10", 53), "[10.43.0.10:53]"},
		"no DNS Service": {service("proxy", "", "10.43.0.10", 80), "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := fmt.Sprint(DNSServices(append(others, row.service))); got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}

// A provider's DNS settings are validated before they reach a pod.
func TestAnnouncedDNS(t *testing.T) {
	got, domain := AnnouncedDNS(&v1alpha1.TenantDNS{Nameservers: []string{"169.254.83.53", "nonsense", "fe80::1%eth0"},
		ClusterDomain: "cluster.local"})
	if want := []netip.Addr{netip.MustParseAddr("169.254.83.53")}; !slices.Equal(got, want) || domain != "cluster.local" {
		t.Errorf("%v %q", got, domain)
	}

	for _, dns := range []*v1alpha1.TenantDNS{nil, {Nameservers: []string{"169.254.83.53"}, ClusterDomain: "not a domain"},
		{Nameservers: []string{"169.254.83.53"}}} {
		if got, domain := AnnouncedDNS(dns); got != nil || domain != "" {
			t.Errorf("%v: %v %q", dns, got, domain)
		}
	}
}
