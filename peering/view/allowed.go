package view

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// managedByKubernetes is the managed-by label of the EndpointSlices that Kubernetes creates for Services with a
// selector.
const managedByKubernetes = "endpointslice-controller.k8s.io"

// allowedPods returns the addresses of this node's pods that the peer may reach on any port, and the single ports of
// others. The peer may reach:
//   - the twins of its pods, on any port;
//   - if this cluster borrows from it, the endpoints of the Services that are open towards it, limited to the Services'
//     ports if the Peering says so;
//   - if this cluster borrows from it, the pods that borrow.openPods opens, on any port;
//   - the endpoints of the Services that are exported to it.
func allowedPods(p *v1alpha1.Peering, in input, s Snapshot) (anyPort []netip.Addr, ports []AllowedPort) {
	if p.Spec.Share != nil {
		for _, addr := range twinIPs(p, in.pods) {
			if a, ok := s.parsePodIP(addr, true); ok {
				anyPort = append(anyPort, a)
			}
		}
	}
	if p.Spec.Borrow != nil {
		for _, addr := range openPodIPs(p, in) {
			if a, ok := s.parsePodIP(addr.String(), true); ok {
				anyPort = append(anyPort, a)
			}
		}

		open, openPorts := openServiceEndpoints(p, in, s)
		anyPort = append(anyPort, open...)
		ports = openPorts
	}
	exported, exportedPorts := exportedEndpoints(p, in, s)
	anyPort = append(anyPort, exported...)
	ports = append(ports, exportedPorts...)
	slices.SortFunc(anyPort, netip.Addr.Compare)
	return slices.Compact(anyPort), sortedPorts(ports)
}

// openServiceEndpoints returns this node's endpoints of the Services that are open towards a provider.
func openServiceEndpoints(p *v1alpha1.Peering, in input, s Snapshot) (anyPort []netip.Addr, ports []AllowedPort) {
	byPort := p.Status.Tunnel.OpenPorts == v1alpha1.OpenPortsService
	for _, slice := range openSlices(p, in) {
		for _, a := range s.localEndpoints(in.self, slice) {
			if byPort && !allowsAllPorts(slice) {
				ports = append(ports, endpointPorts(a, slice)...)
			} else {
				anyPort = append(anyPort, a)
			}
		}
	}

	return anyPort, ports
}

// openSlices returns the EndpointSlices of the namespaces that are open towards a peer, which the controller lists for
// each Peering. A controller of an earlier release writes status.nodes without status.openServices; every namespace
// that is open towards any peer then counts.
func openSlices(p *v1alpha1.Peering, in input) []*discoveryv1.EndpointSlice {
	if p.Status.OpenServices == "" && len(p.Status.Nodes) > 0 {
		return in.slices
	}
	open := sets.New(p.Status.OpenNamespaces...)
	return slices.DeleteFunc(slices.Clone(in.slices), func(slice *discoveryv1.EndpointSlice) bool { return !open.Has(slice.Namespace) })
}

// localEndpoints returns the addresses of a slice's endpoints that are pods of a node. Custom endpoints need not name
// their node.
func (s *Snapshot) localEndpoints(node string, slice *discoveryv1.EndpointSlice) []netip.Addr {
	var out []netip.Addr
	for _, e := range slice.Endpoints {
		for _, text := range e.Addresses {
			a, ok := s.parsePodIP(text, e.NodeName == nil || (e.TargetRef != nil && e.TargetRef.Kind == "Pod"))
			namesNode := e.NodeName != nil && *e.NodeName == node
			if ok && (namesNode || (e.NodeName == nil && s.mayHost(node, a))) {
				out = append(out, a)
			}
		}
	}

	return out
}

// mayHost reports whether a pod with an address can run on a node. A node that does not know the pod CIDRs must assume
// so; gateways send it packets for its own pods only.
func (s *Snapshot) mayHost(node string, addr netip.Addr) bool {
	i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.Name == node })
	return i >= 0 && ((s.Told && !s.Nodes[i].Gateway) || s.Nodes[i].inPodCIDRs(addr))
}

func (n Node) inPodCIDRs(addr netip.Addr) bool {
	return slices.ContainsFunc(n.PodCIDRs, func(cidr netip.Prefix) bool { return cidr.Contains(addr) })
}

// parsePodIP parses an address and reports whether it can belong to a pod. In flat networks, pods share a CIDR with
// nodes and other hosts; an address in that CIDR counts only if knownPod is true.
func (s *Snapshot) parsePodIP(text string, knownPod bool) (netip.Addr, bool) {
	addr, err := netip.ParseAddr(text)
	in := func(cidrs []netip.Prefix) bool {
		return slices.ContainsFunc(cidrs, func(r netip.Prefix) bool { return r.Contains(addr) })
	}
	isNodeIP := func(n Node) bool { return slices.Contains(n.Addrs, addr) }
	return addr, err == nil && (in(s.Pods) || (knownPod && in(s.NodeRanges) && !slices.ContainsFunc(s.Nodes, isNodeIP)))
}

// twinIPs returns the addresses of the twins of a peer's pods on this node.
func twinIPs(p *v1alpha1.Peering, pods []*corev1.Pod) []string {
	var out []string
	for _, pod := range pods {
		if pod.Labels[v1alpha1.LabelOrigin] != p.Spec.ClusterID || pod.Spec.HostNetwork {
			continue
		}
		for _, ip := range pod.Status.PodIPs {
			out = append(out, ip.IP)
		}
	}
	return out
}

// allowsAllPorts reports whether clients may use any port of a slice's endpoints. That is so for a headless Service,
// whose ports are only a hint; for a port without a number; and for a custom slice without ports. A managed slice
// without ports allows none: Kubernetes creates one for pods that lack the Service's named port, and the exchange for
// pods that lack the import's ports.
func allowsAllPorts(slice *discoveryv1.EndpointSlice) bool {
	manager := slice.Labels[discoveryv1.LabelManagedBy]
	custom := manager != managedByKubernetes && manager != v1alpha1.ManagedByExchange
	return isHeadless(slice) || (custom && len(slice.Ports) == 0) ||
		slices.ContainsFunc(slice.Ports, func(p discoveryv1.EndpointPort) bool { return p.Port == nil })
}

// endpointPorts returns the ports of a slice at one of its addresses.
func endpointPorts(addr netip.Addr, slice *discoveryv1.EndpointSlice) []AllowedPort {
	var out []AllowedPort
	for _, port := range slice.Ports {
		if number, ok := protocols()[protocolOf(port)]; ok && port.Port != nil {
			out = append(out, AllowedPort{addr, number, uint16(*port.Port)})
		}
	}
	return out
}

func sortedPorts(ports []AllowedPort) []AllowedPort {
	slices.SortFunc(ports, func(a, b AllowedPort) int {
		return cmp.Or(a.Addr.Compare(b.Addr), cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
	})
	return slices.Compact(ports)
}
