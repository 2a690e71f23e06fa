//go:build linux

package framework

import (
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// On selects a node by its name: one of the cluster's own, or one that stands for a peer, which has no host name.
func On(node string) map[string]string {
	if peer, virtual := strings.CutPrefix(node, "spillway-"); virtual {
		return map[string]string{v1alpha1.LabelPeer: peer}
	}
	return map[string]string{corev1.LabelHostname: node}
}
