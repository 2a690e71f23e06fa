package view

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// externalPorts returns the endpoints outside this cluster, including pods in other clusters, of the Services that the
// peer may use. It returns only those in the CIDRs that the peer has accepted.
func externalPorts(p *v1alpha1.Peering, in input, accepted []address.Alias, nodes []Node) []AllowedPort {
	all := exportedSlices(p, in)
	if p.Spec.Borrow != nil {
		all = append(all, openSlices(p, in)...)
	}
	if len(all) == 0 {
		return nil
	}

	virtual := map[string]bool{}
	for _, n := range in.nodes {
		virtual[n.Name] = n.Labels[v1alpha1.LabelPeer] != ""
	}

	var out []AllowedPort
	for _, slice := range all {
		if slice.AddressType == discoveryv1.AddressTypeFQDN || slice.Labels[v1alpha1.LabelOrigin] != "" ||
			// the API server is handled separately
			(slice.Namespace == metav1.NamespaceDefault && slice.Labels[discoveryv1.LabelServiceName] == "kubernetes") {
			continue
		}

		for _, a := range externalAddrs(slice, accepted, virtual) {
			// otherwise the pod's node allows it
			if !slices.ContainsFunc(nodes, func(n Node) bool { return n.inPodCIDRs(a) }) {
				out = append(out, endpointPorts(a, slice)...)
			}
		}
	}

	return sortedPorts(out)
}

// externalAddrs returns the addresses of a slice's endpoints that are on no real node and in a CIDR that the peer has
// accepted.
func externalAddrs(slice *discoveryv1.EndpointSlice, accepted []address.Alias, virtual map[string]bool) []netip.Addr {
	var out []netip.Addr
	for _, e := range slice.Endpoints {
		if e.NodeName != nil && !virtual[*e.NodeName] {
			continue
		}
		for _, text := range e.Addresses {
			a, err := netip.ParseAddr(text)
			if err == nil && slices.ContainsFunc(accepted, func(s address.Alias) bool { return s.Range.Contains(a) }) {
				out = append(out, a)
			}
		}
	}

	return out
}

func protocolOf(port discoveryv1.EndpointPort) corev1.Protocol {
	if port.Protocol == nil {
		return corev1.ProtocolTCP
	}
	return *port.Protocol
}

// protocols returns the IP protocol numbers.
func protocols() map[corev1.Protocol]uint8 {
	return map[corev1.Protocol]uint8{corev1.ProtocolTCP: 6, corev1.ProtocolUDP: 17, corev1.ProtocolSCTP: 132}
}
