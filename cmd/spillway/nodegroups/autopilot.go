package nodegroups

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// isAutopilot reports whether the provider is GKE Autopilot, whose node names have a prefix of their own.
func (inv Inventory) isAutopilot() bool {
	return slices.ContainsFunc(inv.Nodes, func(n corev1.Node) bool { return strings.HasPrefix(n.Name, "gk3-") })
}

// autopilotGroup returns one group for Autopilot's general-purpose nodes. Its node pools come and go, and it rejects a pod
// that selects one. It sizes new nodes for the pending pods, so the existing ones do not limit the node size.
func (inv Inventory) autopilotGroup(selector map[string]string) Group {
	size := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("28"), corev1.ResourceMemory: resource.MustParse("80Gi")}
	pool := v1alpha1.SharedPool{
		Name: "autopilot", NodeSelector: map[string]string{corev1.LabelArchStable: "amd64"},
		Grows: &v1alpha1.PoolGrowth{UpTo: scale(size, guessedNodes), NodeSize: size},
	}
	return Group{SharedPool: pool, Nodes: len(inv.NodesOf(selector, pool.NodeSelector)), Guessed: []string{"upTo", "nodeSize"}}
}
