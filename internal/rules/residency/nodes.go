package residency

import (
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// VirtualNodes returns the names of the nodes that lead to a peer. Only the status has the node of a removed pool, which
// stays while it has pods.
func VirtualNodes(p *v1alpha1.Peering) sets.Set[string] {
	names := sets.New[string]()
	if borrow := p.Spec.Borrow; borrow != nil {
		names.Insert(v1alpha1.VirtualNodeOf(p.Name, borrow))
		for _, pool := range borrow.Pools {
			names.Insert(v1alpha1.PoolNodeOf(p.Name, borrow, pool.Name))
		}
	}

	for _, node := range p.Status.Nodes {
		names.Insert(node.Name)
	}
	return names
}
