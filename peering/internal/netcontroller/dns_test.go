package netcontroller

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Tenants get DNS settings only if the nodes have an upstream server, whatever its Service is named. The previous
// settings hold until the first poll.
func TestController_TenantDNS(t *testing.T) {
	rke2 := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "rke2-coredns-rke2-coredns",
		Labels: map[string]string{"k8s-app": "kube-dns"}},
		Spec: corev1.ServiceSpec{ClusterIPs: []string{"10.43.0.10"}, Ports: []corev1.ServicePort{{Port: 53, Protocol: corev1.ProtocolUDP}}}}
	tenantDNS := func(upstream ...string) *v1alpha1.TenantDNS {
		return &v1alpha1.TenantDNS{Nameservers: []string{"169.254.83.53"}, ClusterDomain: "cluster.local", Upstream: upstream}
	}
	for name, row := range map[string]struct {
		nameserver string // nameserver of the controller's pod; empty if it runs outside the cluster
		services   []runtime.Object
		want       *v1alpha1.TenantDNS // after the first poll
		requests   int
	}{
		"in cluster": {"172.30.0.10:53", nil, tenantDNS("172.30.0.10:53"), 0},
		"node-local cache": {"169.254.20.10:53", []runtime.Object{rke2},
			tenantDNS("10.43.0.10:53", "169.254.20.10:53"), 1},
		"node-local cache without a Service": {"169.254.20.10:53", nil, tenantDNS("169.254.20.10:53"), 1},
		"out of cluster":                     {"", []runtime.Object{rke2}, tenantDNS("10.43.0.10:53"), 1},
		"out of cluster without a Service":   {"", nil, nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			client := informertest.NewClientset(row.services...)
			cfg := Config{Client: client,
				Network: network.Config{DNS: network.DNSConfig{Nameservers: []netip.Addr{netip.MustParseAddr("169.254.83.53")},
					Domain: "cluster.local"}}}
			if row.nameserver != "" {
				cfg.Network.DNS.Upstream = []netip.AddrPort{netip.MustParseAddrPort(row.nameserver)}
			}

			d := &networkDiscovery{cfg: &cfg}
			c := &Controller{cfg: cfg, discovery: d}
			before := &v1alpha1.Peering{
				Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel}},
				Status: v1alpha1.PeeringStatus{Tenant: &v1alpha1.Tenant{DNS: tenantDNS()}, Tunnel: &v1alpha1.TunnelStatus{
					Local: &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{{CIDR: "10.42.0.0/16", Kind: v1alpha1.RangePods}}}}},
			}

			if got := c.TenantDNS(before, &before.Status); got == nil {
				t.Error("the settings were dropped before the first poll")
			}

			found, err := d.listNameservers(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			d.record(&pollResult{dns: found})
			if diff := cmp.Diff(row.want, c.TenantDNS(before, &before.Status)); diff != "" {
				t.Errorf("settings (-want +got):\n%s", diff)
			}
			if got := len(client.Actions()); got != row.requests {
				t.Errorf("%d requests, want %d", got, row.requests)
			}
		})
	}
}
