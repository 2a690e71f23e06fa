//go:build linux

package framework

import (
	"os"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// NodeSelector returns a node selector for the named node. A virtual node has no hostname label, so it is selected by
// its peer label.
func NodeSelector(node string) map[string]string {
	if node == VirtualNode {
		selector := map[string]string{v1alpha1.LabelPeer: PeerName()}
		if pool := os.Getenv(poolEnv); pool != "" {
			selector[v1alpha1.LabelPool] = pool
		}
		return selector
	}

	if peer, virtual := strings.CutPrefix(node, "spillway-"); virtual {
		return map[string]string{v1alpha1.LabelPeer: peer}
	}
	return map[string]string{corev1.LabelHostname: node}
}

// PeerTolerations returns the tolerations for a virtual node, also of a peer with several pools.
func PeerTolerations() []corev1.Toleration {
	return []corev1.Toleration{
		{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists},
		{Key: v1alpha1.TaintPool, Operator: corev1.TolerationOpExists},
	}
}
