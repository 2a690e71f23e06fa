package peer

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func withoutHandshake(context, local, remote string) exposure {
	network := func(endpoint string) *v1alpha1.ClusterNetwork {
		return &v1alpha1.ClusterNetwork{Gateways: []v1alpha1.GatewaySlot{{Endpoints: []string{endpoint + ":51840"}}}}
	}

	p := &v1alpha1.Peering{}
	p.Spec.Tunnel = &v1alpha1.Tunnel{Remote: network(remote)}
	p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: network(local)}
	p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonNoHandshake}}
	return exposure{ref: cluster.KubeconfigRef{Context: context}, peering: p}
}

func TestExplainUnreachable(t *testing.T) {
	const command = "`spillway upgrade --set network.loadBalancer.enabled=true --context cloud`"
	service := func(kind corev1.ServiceType, ingress ...corev1.LoadBalancerIngress) func(*exposure) {
		return func(e *exposure) {
			e.service = &corev1.Service{Spec: corev1.ServiceSpec{Type: kind}}
			e.service.Status.LoadBalancer.Ingress = ingress
		}
	}

	for name, row := range map[string]struct {
		address string // of the provider
		change  func(provider *exposure)
		want    string
	}{
		"private nodes":          {"10.0.0.1", nil, command},
		"carrier-grade NAT":      {"100.64.0.1", nil, command},
		"unique local IPv6":      {"[fd00::1]", nil, command},
		"public nodes":           {"203.0.113.7", nil, ""},
		"a host name":            {"vpn.example.org", nil, ""},
		"another problem":        {"10.0.0.1", func(e *exposure) { e.peering.Status.Conditions[0].Reason = v1alpha1.ReasonProbesLost }, ""},
		"a configured endpoint":  {"10.0.0.1", func(e *exposure) { e.peering.Spec.Tunnel.Endpoints = []string{"10.0.0.1:1"} }, "--remote-endpoint auto"},
		"a NodePort":             {"10.0.0.1", service(corev1.ServiceTypeNodePort), "leaves it alone"},
		"pending load balancer":  {"10.0.0.1", service(corev1.ServiceTypeLoadBalancer), "no address yet"},
		"internal load balancer": {"10.0.0.9", service(corev1.ServiceTypeLoadBalancer, corev1.LoadBalancerIngress{IP: "10.0.0.9"}), "is internal"},
		"silent load balancer":   {"lb.example", service(corev1.ServiceTypeLoadBalancer, corev1.LoadBalancerIngress{Hostname: "lb.example"}), "does not respond"},
	} {
		t.Run(name, func(t *testing.T) {
			provider := withoutHandshake("cloud", row.address, "192.168.1.10")
			if row.change != nil {
				row.change(&provider)
			}

			problem, action := explainUnreachable(withoutHandshake("home", "192.168.1.10", row.address), provider)
			if (problem == "") != (row.want == "") || !strings.Contains(action, row.want) {
				t.Errorf("got %q and %q, want %q", problem, action, row.want)
			}
		})
	}
}

// join and status have access to one cluster.
func TestAdvise_PrivateAddresses(t *testing.T) {
	home := withoutHandshake("home", "192.168.1.10", "10.0.0.1")
	if got := peerings.Advise(home.ref, home.peering, home.peering.Status.Conditions[0]); !strings.Contains(got, "network.loadBalancer.enabled=true") {
		t.Errorf("got %q", got)
	}
}
