package peering

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestController_TenantDNS: tenants are told of DNS under the names of their home only where the nodes have somebody to ask, whatever the cluster
// calls its Service, and what they were told holds until this process has looked.
func TestController_TenantDNS(t *testing.T) {
	rke2 := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "rke2-coredns-rke2-coredns", Labels: map[string]string{"k8s-app": "kube-dns"}},
		Spec: corev1.ServiceSpec{ClusterIPs: []string{"10.43.0.10"}, Ports: []corev1.ServicePort{{Port: 53, Protocol: corev1.ProtocolUDP}}}}
	told := func(upstream ...string) *v1alpha1.TenantDNS {
		return &v1alpha1.TenantDNS{Nameservers: []string{"169.254.83.53"}, ClusterDomain: "cluster.local", Upstream: upstream}
	}
	for name, row := range map[string]struct {
		own      string // nameserver of the controller's pod; empty: it is none
		services []runtime.Object
		want     *v1alpha1.TenantDNS // after the survey
		requests int
	}{
		"a pod":                              {"172.30.0.10:53", nil, told("172.30.0.10:53"), 0},
		"a pod that asks a cache":            {"169.254.20.10:53", []runtime.Object{rke2}, told("10.43.0.10:53", "169.254.20.10:53"), 1},
		"a pod that asks a cache, no more":   {"169.254.20.10:53", nil, told("169.254.20.10:53"), 1},
		"beside the cluster":                 {"", []runtime.Object{rke2}, told("10.43.0.10:53"), 1},
		"beside a cluster that has no names": {"", nil, nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			client := informertest.NewClientset(row.services...)
			cfg := Config{Client: client, Network: network.Config{DNS: network.DNSConfig{Nameservers: []netip.Addr{netip.MustParseAddr("169.254.83.53")}, Domain: "cluster.local"}}}
			if row.own != "" {
				cfg.Network.DNS.Upstream = []netip.AddrPort{netip.MustParseAddrPort(row.own)}
			}
			n := &surveyor{cfg: &cfg}
			c := &Controller{cfg: cfg, network: n}
			before := &v1alpha1.Peering{
				Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel}},
				Status: v1alpha1.PeeringStatus{Tenant: &v1alpha1.Tenant{DNS: told()}, Tunnel: &v1alpha1.TunnelStatus{
					Local: &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{{CIDR: "10.42.0.0/16", Kind: v1alpha1.RangePods}}}}},
			}
			if got := c.tenantDNS(before, &before.Status); got == nil {
				t.Error("before it has looked, it takes back what was told")
			}
			found, err := n.readNameservers(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			n.note(&survey{dns: found})
			if diff := cmp.Diff(row.want, c.tenantDNS(before, &before.Status)); diff != "" {
				t.Errorf("told (-want +got):\n%s", diff)
			}
			if got := len(client.Actions()); got != row.requests {
				t.Errorf("%d requests, want %d", got, row.requests)
			}
		})
	}
}
