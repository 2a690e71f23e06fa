package objects

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const flannelBackendAnnotation = "flannel.alpha.coreos.com/backend-type"

// calicoTunnelAnnotations returns the keys under which Calico records a node's addresses in its IPPools.
func calicoTunnelAnnotations() []string {
	return []string{
		"projectcalico.org/IPv4VXLANTunnelAddr", "projectcalico.org/IPv6VXLANTunnelAddr", "projectcalico.org/IPv4IPIPTunnelAddr",
		"projectcalico.org/IPv4WireguardInterfaceAddr", "projectcalico.org/IPv6WireguardInterfaceAddr",
	}
}

// newHomeNodeCache caches the real nodes, whose tunnel addresses an ipBlock may match.
func newHomeNodeCache(c *Controller) *lazyCache[*corev1.Node] {
	client := c.home.Config.Client
	return newLazyCache(informer.Options[*corev1.Node]{
		Name:      "nodes that policies name",
		ListWatch: informer.ListWatch(client, client.CoreV1().Nodes(), func(o *metav1.ListOptions) { o.LabelSelector = "!" + v1alpha1.LabelPeer }),
		Trim:      trimHomeNode,
		Changed: func(before, after *corev1.Node) {
			if !slices.Equal(tunnelsOf(before), tunnelsOf(after)) {
				c.enqueueNamespacePolicies(translate.HasIngressIPBlock)
			}
		},
	})
}

// trimHomeNode keeps what tunnelsOf reads.
func trimHomeNode(node *corev1.Node) {
	annotations := node.Annotations
	*node = corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: node.Name, UID: node.UID, ResourceVersion: node.ResourceVersion},
		Spec:       corev1.NodeSpec{PodCIDRs: node.Spec.PodCIDRs},
		Status:     corev1.NodeStatus{Addresses: node.Status.Addresses},
	}

	for _, key := range append(calicoTunnelAnnotations(), flannelBackendAnnotation) {
		if value, ok := annotations[key]; ok {
			metav1.SetMetaDataAnnotation(&node.ObjectMeta, key, value)
		}
	}
}

func (c *Controller) nodeTunnels() []translate.NodeTunnel {
	var out []translate.NodeTunnel
	for _, node := range c.nodes.List() {
		out = append(out, tunnelsOf(node)...)
	}
	return out
}

// tunnelsOf pairs each tunnel address of a node, which may be nil, with its internal IPs of the same family.
func tunnelsOf(node *corev1.Node) []translate.NodeTunnel {
	if node == nil {
		return nil
	}

	var out []translate.NodeTunnel
	for _, tunnel := range tunnelAddresses(node) {
		for _, a := range node.Status.Addresses {
			if own, err := netip.ParseAddr(a.Address); err == nil && a.Type == corev1.NodeInternalIP && own.Is4() == tunnel.Is4() {
				out = append(out, translate.NodeTunnel{Tunnel: tunnel, Node: own})
			}
		}
	}
	return out
}

func tunnelAddresses(node *corev1.Node) []netip.Addr {
	var out []netip.Addr
	for _, key := range calicoTunnelAnnotations() {
		if addr, err := netip.ParseAddr(node.Annotations[key]); err == nil {
			out = append(out, addr)
		}
	}

	// Flannel's overlay link has the first address of the node's podCIDR.
	if slices.Contains([]string{"vxlan", "ipip", "wireguard"}, node.Annotations[flannelBackendAnnotation]) {
		for _, text := range node.Spec.PodCIDRs {
			if cidr, err := netip.ParsePrefix(text); err == nil {
				out = append(out, cidr.Addr())
			}
		}
	}
	return out
}
