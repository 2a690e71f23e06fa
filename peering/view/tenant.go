package view

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The usual Service of the cluster's DNS, which is the fallback if the controller reports no upstream.
const (
	dnsNamespace = "kube-system"
	dnsService   = "kube-dns"
	dnsPort      = 53
)

// dnsUpstreams returns the cluster's DNS servers: those that the controller reports, and the cluster IPs of kube-dns.
func dnsUpstreams(peerings []*v1alpha1.Peering, services []*corev1.Service) []netip.AddrPort {
	var out []netip.AddrPort
	for _, p := range peerings {
		var upstream []string
		if p.Status.Tenant != nil && p.Status.Tenant.DNS != nil {
			upstream = p.Status.Tenant.DNS.Upstream
		} else if p.Status.Tunnel != nil {
			upstream = p.Status.Tunnel.DNSUpstream
		}

		for _, text := range upstream {
			if addr, err := netip.ParseAddrPort(text); err == nil {
				out = append(out, addr)
			}
		}
	}

	for _, svc := range services {
		for _, text := range svc.Spec.ClusterIPs {
			if a, err := netip.ParseAddr(text); err == nil { // a headless Service has None
				out = append(out, netip.AddrPortFrom(a, dnsPort))
			}
		}
	}
	return network.LinkLocalLast(out)
}

// tenantPods returns a peer's tenant namespaces, keyed by their names at home, and the addresses of this node's pods in
// them. It relies on the Peering's status and not on pod labels, which a tenant can set.
func tenantPods(p *v1alpha1.Peering, pods []*corev1.Pod) (namespaces map[string]string, twins []netip.Addr) {
	if p.Status.Tenant == nil {
		return nil, nil
	}

	namespaces = map[string]string{}
	isTenantNamespace := map[string]bool{}
	for _, ns := range p.Status.Tenant.Namespaces {
		namespaces[ns.Name] = ns.RemoteName
		isTenantNamespace[ns.RemoteName] = true
	}

	for addr, pod := range podsByIP(pods) {
		if isTenantNamespace[pod.Namespace] {
			twins = append(twins, addr)
		}
	}

	slices.SortFunc(twins, netip.Addr.Compare)
	return namespaces, twins
}

// serviceAddresses returns the addresses of the Services in a peer's tenant namespaces, which are the values of
// namespaces. A home address that two Services claim is ambiguous, and is skipped.
func serviceAddresses(namespaces map[string]string, services []*corev1.Service) []ServiceAddress {
	isTenantNamespace := map[string]bool{}
	for _, name := range namespaces {
		isTenantNamespace[name] = true
	}

	found := map[netip.Addr]netip.Addr{}
	for _, svc := range services {
		home, errHome := netip.ParseAddr(svc.Annotations[v1alpha1.AnnotationOriginAddress])
		clusterIP, errClusterIP := netip.ParseAddr(svc.Spec.ClusterIP)
		if !isTenantNamespace[svc.Namespace] || errHome != nil || errClusterIP != nil || home.Is4() != clusterIP.Is4() {
			continue
		}
		if _, duplicate := found[home]; duplicate {
			clusterIP = netip.Addr{}
		}
		found[home] = clusterIP
	}

	var out []ServiceAddress
	for home, clusterIP := range found {
		if clusterIP.IsValid() {
			out = append(out, ServiceAddress{home, clusterIP})
		}
	}

	slices.SortFunc(out, func(a, b ServiceAddress) int { return a.Home.Compare(b.Home) })
	return out
}

// dropConflictingServices removes the peers' Services whose home address is in a pod or node CIDR of this cluster, or
// in the alias of a peer's CIDR.
func (s *Snapshot) dropConflictingServices() {
	inUse := slices.Concat(s.Pods, s.NodeRanges)
	for _, p := range s.Peers {
		for _, r := range p.Remote {
			inUse = append(inUse, r.As)
		}
	}

	for i := range s.Peers {
		s.Peers[i].Services = slices.DeleteFunc(s.Peers[i].Services, func(a ServiceAddress) bool {
			return slices.ContainsFunc(inUse, func(r netip.Prefix) bool { return r.Contains(a.Home) })
		})
	}
}

// podsByIP maps each address to the newest pod that has it. It skips terminated pods, whose address may have been
// reused.
func podsByIP(pods []*corev1.Pod) map[netip.Addr]*corev1.Pod {
	out := map[netip.Addr]*corev1.Pod{}
	for _, pod := range pods {
		if pod.Spec.HostNetwork || podstatus.IsTerminal(pod) {
			continue
		}
		for _, ip := range pod.Status.PodIPs {
			addr, err := netip.ParseAddr(ip.IP)
			if before := out[addr]; err == nil && (before == nil || before.CreationTimestamp.Before(&pod.CreationTimestamp)) {
				out[addr] = pod
			}
		}
	}

	return out
}
