package peering

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Occupancy reports a provider's tenants and the nodes that run their pods. It is safe for concurrent use and valid
// while its Controller runs.
type Occupancy struct{ c *Controller }

// Occupancy returns the view of this cluster's tenants.
func (c *Controller) Occupancy() Occupancy { return Occupancy{c} }

// Synced reports whether the caches have synced. A cluster without tenants needs only the Peering cache.
func (o Occupancy) Synced() bool {
	if !o.c.peerings.HasSynced() {
		return false
	}
	for _, p := range o.c.peerings.List() {
		if p.Spec.Share != nil {
			return o.c.caches.Synced()
		}
	}
	return true
}

// Tenant returns the namespaces of the tenant whose ServiceAccount is in the namespace identity, or false if there is
// no such tenant.
func (o Occupancy) Tenant(identity string) (namespaces map[string]bool, ok bool) {
	name, _ := strings.CutPrefix(identity, tenant.Tenant{}.Namespace())
	p, ok := o.c.peerings.Get("", name)
	if !ok || p.Spec.Share == nil || p.DeletionTimestamp != nil || (tenant.Tenant{Peering: p.Name}).Namespace() != identity {
		return nil, false
	}
	ns, ok := o.c.caches.Namespaces.Get("", identity)
	if !ok || ns.Labels[v1alpha1.LabelTenant] != p.Spec.ClusterID {
		return nil, false
	}
	return o.c.caches.NamespacesOf(p.Spec.ClusterID), true
}

// Nodes returns all nodes and, by node name, the tenant namespaces with non-terminal pods on each. The caller must not
// modify the nodes.
func (o Occupancy) Nodes() (nodes []*corev1.Node, tenants map[string]map[string]bool) {
	tenants = map[string]map[string]bool{}
	for _, pod := range o.c.caches.Pods.List() {
		if pod.Spec.NodeName == "" || podstatus.IsTerminal(pod) {
			continue
		}
		if _, ok := o.c.caches.Namespaces.Get("", pod.Namespace); !ok {
			continue
		}
		if tenants[pod.Spec.NodeName] == nil {
			tenants[pod.Spec.NodeName] = map[string]bool{}
		}
		tenants[pod.Spec.NodeName][pod.Namespace] = true
	}

	return o.c.caches.Nodes.List(), tenants
}

// Shares checks whether pods fit into their tenant's share. It is safe for concurrent use and valid while its
// Controller runs.
type Shares struct{ c *Controller }

// Shares returns the admission view of this cluster's tenants.
func (c *Controller) Shares() Shares { return Shares{c} }

// Lends reports whether this cluster has tenants. known is false until the Peering cache has synced.
func (s Shares) Lends() (yes, known bool) {
	if !s.c.peerings.HasSynced() {
		return false, false
	}
	return slices.ContainsFunc(s.c.peerings.List(),
		func(p *v1alpha1.Peering) bool { return p.Spec.Share != nil && p.DeletionTimestamp == nil }), true
}

// TenantOf returns the cluster ID of the tenant that has a namespace, or "".
func (s Shares) TenantOf(namespace string) string {
	ns, found := s.c.caches.Namespaces.Get("", namespace)
	if !found {
		return ""
	}
	return ns.Labels[v1alpha1.LabelTenant]
}

// Admit returns why the pod would exceed its tenant's share, or "" if it fits.
func (s Shares) Admit(pod *corev1.Pod, dryRun bool) (refusal string) {
	return s.c.caches.Admit(pod, dryRun, time.Now())
}
