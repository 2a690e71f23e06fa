package view

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/podstatus"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The Service of the cluster's DNS where its controller does not say better, and its port.
const (
	dnsNamespace = "kube-system"
	dnsService   = "kube-dns"
	dnsPort      = 53
)

// dnsOf is where the cluster's DNS answers: as its controller says, and as the Service says that most clusters have.
func dnsOf(peerings []*v1alpha1.Peering, services []*corev1.Service) []netip.AddrPort {
	var out []netip.AddrPort
	for _, p := range peerings {
		if p.Status.Tenant == nil || p.Status.Tenant.DNS == nil {
			continue
		}
		for _, text := range p.Status.Tenant.DNS.Upstream {
			if at, err := netip.ParseAddrPort(text); err == nil {
				out = append(out, at)
			}
		}
	}
	for _, svc := range services {
		for _, text := range svc.Spec.ClusterIPs {
			if a, err := netip.ParseAddr(text); err == nil { // a headless one says None
				out = append(out, netip.AddrPortFrom(a, dnsPort))
			}
		}
	}
	return network.EverywhereFirst(out)
}

// tenantOf lists what a peer has here: its namespaces as the provider's controller says, whatever labels a tenant may have
// put on its pods, and which of this node's pods are in them.
func tenantOf(p *v1alpha1.Peering, pods []*corev1.Pod) (namespaces map[string]string, twins []netip.Addr) {
	if p.Status.Tenant == nil {
		return nil, nil
	}
	namespaces = map[string]string{}
	here := map[string]bool{}
	for _, ns := range p.Status.Tenant.Namespaces {
		namespaces[ns.Name], here[ns.RemoteName] = ns.RemoteName, true
	}
	for addr, pod := range owners(pods) {
		if here[pod.Namespace] {
			twins = append(twins, addr)
		}
	}
	slices.SortFunc(twins, netip.Addr.Compare)
	return namespaces, twins
}

// serviceAddresses are those of the Services in a peer's namespaces here, given as home's name to the name here. One that is there twice is left out:
// nobody could tell which is meant.
func serviceAddresses(namespaces map[string]string, services []*corev1.Service) []ServiceAddress {
	here := map[string]bool{}
	for _, name := range namespaces {
		here[name] = true
	}
	found := map[netip.Addr]netip.Addr{}
	for _, svc := range services {
		home, errHome := netip.ParseAddr(svc.Annotations[v1alpha1.AnnotationOriginAddress])
		there, errHere := netip.ParseAddr(svc.Spec.ClusterIP)
		if !here[svc.Namespace] || errHome != nil || errHere != nil || home.Is4() != there.Is4() {
			continue
		}
		if _, twice := found[home]; twice {
			there = netip.Addr{}
		}
		found[home] = there
	}
	var out []ServiceAddress
	for home, there := range found {
		if there.IsValid() {
			out = append(out, ServiceAddress{home, there})
		}
	}
	slices.SortFunc(out, func(a, b ServiceAddress) int { return a.Home.Compare(b.Home) })
	return out
}

// keepAddresses leaves out Services of peers whose address at home is somebody else's here: a pod or node of this cluster, or of a peer.
func (s *Snapshot) keepAddresses() {
	taken := slices.Concat(s.Pods, s.NodeRanges)
	for _, p := range s.Peers {
		for _, r := range p.Remote {
			taken = append(taken, r.As)
		}
	}
	for i := range s.Peers {
		s.Peers[i].Services = slices.DeleteFunc(s.Peers[i].Services, func(a ServiceAddress) bool {
			return slices.ContainsFunc(taken, func(r netip.Prefix) bool { return r.Contains(a.Home) })
		})
	}
}

// owners says whose an address is. A pod that has ended still shows one, which another may have by now.
func owners(pods []*corev1.Pod) map[netip.Addr]*corev1.Pod {
	out := map[netip.Addr]*corev1.Pod{}
	for _, pod := range pods {
		if pod.Spec.HostNetwork || ended(pod) {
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

func ended(pod *corev1.Pod) bool {
	return podstatus.IsTerminal(pod)
}
