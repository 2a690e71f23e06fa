package cluster

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodestatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// IsGateway reports whether node is a real node with the gateway label.
func IsGateway(node *corev1.Node) bool {
	_, labelled := node.Labels[v1alpha1.LabelGateway]
	return labelled && !IsVirtual(node)
}

// IsVirtual reports whether node is a virtual node of Spillway or of another virtual kubelet.
func IsVirtual(node *corev1.Node) bool {
	return node.Labels[v1alpha1.LabelPeer] != "" || node.Labels["type"] == "virtual-kubelet"
}

// IsNodeReady reports whether node's Ready condition is True.
func IsNodeReady(node *corev1.Node) bool {
	return nodestatus.IsReady(node)
}

// RealNodes returns the nodes that can run an agent: Linux nodes that are not virtual.
func RealNodes(nodes []corev1.Node) []corev1.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n corev1.Node) bool {
		system := n.Status.NodeInfo.OperatingSystem
		return IsVirtual(&n) || (system != "" && system != "linux")
	})
}
