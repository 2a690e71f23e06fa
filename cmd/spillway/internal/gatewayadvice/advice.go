// Package gatewayadvice explains a tunnel whose gateways cannot reach each other's addresses, and says how to expose them.
package gatewayadvice

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ServiceName is the Service that exposes the first gateway slot.
const ServiceName = v1alpha1.GatewayPrefix + "0"

// AllPrivate reports whether the two clusters of a Peering announce endpoints, but none that the internet routes. A host
// name may be public.
func AllPrivate(p *v1alpha1.Peering) bool {
	if p.Spec.Tunnel == nil || p.Spec.Tunnel.Remote == nil || p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return false
	}

	var endpoints []string
	for _, slot := range slices.Concat(p.Status.Tunnel.Local.Gateways, p.Spec.Tunnel.Remote.Gateways) {
		endpoints = slices.Concat(endpoints, slot.Endpoints, slot.TLSEndpoints)
	}

	return len(endpoints) > 0 && !slices.ContainsFunc(endpoints, func(endpoint string) bool {
		parsed, err := netip.ParseAddrPort(endpoint)
		return err != nil || !isPrivate(parsed.Addr())
	})
}

// isPrivate includes the addresses of carrier-grade NAT, which clouds use for nodes too.
func isPrivate(addr netip.Addr) bool {
	return addr.IsPrivate() || netip.MustParsePrefix("100.64.0.0/10").Contains(addr)
}

// Create says how to give the gateways of the named cluster a load balancer.
func Create(ref cluster.KubeconfigRef, name string) string {
	return "Give " + name + " a load balancer, which is public and costs money: `" +
		ref.Spillway("upgrade --set network.loadBalancer.enabled=true") + "`."
}

// ForPrivate says how to connect two clusters for which AllPrivate is true. port is the tunnel's.
func ForPrivate(port string) string {
	return "Both clusters announce only private addresses. " + Create(cluster.KubeconfigRef{Context: "CLOUD"}, "the one in a cloud") +
		" If a VPN or a LAN connects the nodes, open UDP " + port + " in it instead."
}

// ForService says what to do if the gateways of a cluster do not respond although it has the Service ServiceName.
func ForService(ref cluster.KubeconfigRef, service *corev1.Service) string {
	describe := "`" + ref.Kubectl("-n", v1alpha1.SystemNamespace, "describe service", ServiceName) + "`"
	subject := "The load balancer of " + ref.Context
	ingress := service.Status.LoadBalancer.Ingress
	switch {
	case service.Spec.Type != corev1.ServiceTypeLoadBalancer:
		return "The Service " + ServiceName + " of " + ref.Context + " is no load balancer, and the chart leaves it alone. " +
			"Unless another peer uses it, delete it. " + Create(ref, ref.Context)
	case len(ingress) == 0:
		return subject + " has no address yet. If that lasts for minutes, its Events say why: " + describe + "."
	}

	if addr, err := netip.ParseAddr(ingress[0].IP); err == nil && isPrivate(addr) {
		return subject + " is internal (" + addr.String() + "). To make it public, change its annotations: " + describe + "."
	}

	return subject + " does not respond. A new one can take five minutes. " +
		"It must be public and admit the other cluster, and the tunnel's UDP port must be open between the nodes too: " + describe + "."
}
