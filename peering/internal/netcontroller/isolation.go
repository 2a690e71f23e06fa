package netcontroller

import (
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// IsolatedNodes returns the nodes of this cluster that reach no gateway. It is valid after a Reconcile that is not
// Syncing. Config.OnChange is not called when a node's report expires.
func (c *Controller) IsolatedNodes(now time.Time) []v1alpha1.IsolatedNode {
	var nodes []v1alpha1.IsolatedNode
	for _, lease := range c.discovery.leases.List() {
		nodes = append(nodes, network.IsolatedNodeOf(lease, now))
	}
	return network.ValidIsolatedNodes(nodes)
}

func sameIsolation(a, b *coordinationv1.Lease) bool {
	now := time.Now()
	return network.IsolatedNodeOf(a, now) == network.IsolatedNodeOf(b, now)
}
