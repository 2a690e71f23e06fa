package usage

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	nodeutil "k8s.io/component-helpers/node/util"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// The label and the taint that mark virtual-kubelet nodes, including Spillway's.
	labelType    = "type"
	typeVirtual  = "virtual-kubelet"
	taintVirtual = "virtual-kubelet.io/provider"
)

// target is a kubelet that runs tenant pods.
type target struct {
	node       string
	addr       netip.AddrPort  // if invalid, the kubelet is not scraped and counts as failed
	namespaces map[string]bool // the tenant namespaces with pods on the node
}

// targets returns the kubelets of real nodes with tenant pods, sorted by node name. A node that has stopped posting its
// status gets no address, because scraping it would only time out.
func targets(nodes []*corev1.Node, tenants map[string]map[string]bool) []target {
	var out []target
	for _, n := range nodes {
		if len(tenants[n.Name]) == 0 || isVirtual(n) {
			continue
		}
		t := target{node: n.Name, namespaces: tenants[n.Name]}
		if isReporting(n) {
			t.addr = kubeletAddress(n)
		}
		out = append(out, t)
	}

	slices.SortFunc(out, func(a, b target) int { return cmp.Compare(a.node, b.node) })
	return out
}

// isVirtual reports whether a node has no kubelet in this cluster.
func isVirtual(n *corev1.Node) bool {
	_, peer := n.Labels[v1alpha1.LabelPeer]
	return peer || n.Labels[labelType] == typeVirtual || slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool {
		return t.Key == taintVirtual || t.Key == v1alpha1.TaintVirtualNode || (t.Key == labelType && t.Value == typeVirtual)
	})
}

// isReporting reports whether a node's kubelet still posts its status.
func isReporting(n *corev1.Node) bool {
	_, ready := nodeutil.GetNodeCondition(&n.Status, corev1.NodeReady)
	return ready == nil || ready.Status != corev1.ConditionUnknown
}

// kubeletAddress returns the kubelet's address, or the zero value if the node's status lacks it.
func kubeletAddress(n *corev1.Node) netip.AddrPort {
	port := n.Status.DaemonEndpoints.KubeletEndpoint.Port
	if port <= 0 || port > 1<<16-1 {
		return netip.AddrPort{}
	}
	for _, a := range n.Status.Addresses {
		if ip, err := netip.ParseAddr(a.Address); err == nil && a.Type == corev1.NodeInternalIP {
			return netip.AddrPortFrom(ip, uint16(port))
		}
	}
	return netip.AddrPort{}
}
