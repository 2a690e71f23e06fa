package peering

import (
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func opensPods(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) bool {
	return p.Spec.Borrow != nil && status.Tunnel != nil && status.Tunnel.OpenPods == v1alpha1.OpenPodsNamespace
}

// reportOpenPods tells the agents which pods the peer may reach without a Service. They evaluate the rules themselves,
// so that a new pod causes no write. Until the policies are known, the previous rules stay.
func (c *Controller) reportOpenPods(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) {
	switch {
	case !opensPods(p, status):
		status.OpenPodNamespaces = nil
	case c.cfg.Policies.Synced():
		status.OpenPodNamespaces = c.cfg.Policies.OpenPods(p, status.OpenNamespaces, status.OpenPodNamespaces)
	}
}

// wakeOpenPods enqueues the Peerings whose open pods may depend on the policies of a namespace.
func (c *Controller) wakeOpenPods(string) {
	for _, p := range c.peerings.List() {
		if opensPods(p, &p.Status) {
			c.Wake(p.Name)
		}
	}
}
