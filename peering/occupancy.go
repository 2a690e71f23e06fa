package peering

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/podstatus"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Occupancy says, as provider, which tenants there are and where their pods run. Safe for concurrent use; valid while its Controller runs.
type Occupancy struct{ c *Controller }

// Occupancy of this cluster by tenants.
func (c *Controller) Occupancy() Occupancy { return Occupancy{c} }

// Synced is false while that is not known yet. A cluster that shares nothing has nothing to find out.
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

// Tenant gives the namespaces of the pods of the tenant whose identity is in a namespace; false: there is no such tenant.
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

// Nodes gives all nodes, and by their names the namespaces of tenants that have pods there which have not ended. Shared: do not change them.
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

// Shares answers, as provider, whether pods of tenants fit into what these are offered. Safe for concurrent use; valid while its Controller runs.
type Shares struct{ c *Controller }

// Shares of this cluster's tenants.
func (c *Controller) Shares() Shares { return Shares{c} }

// Lends says whether there are tenants; known is false until all Peerings have been read.
func (s Shares) Lends() (yes, known bool) {
	if !s.c.peerings.HasSynced() {
		return false, false
	}
	return slices.ContainsFunc(s.c.peerings.List(), func(p *v1alpha1.Peering) bool { return p.Spec.Share != nil && p.DeletionTimestamp == nil }), true
}

// Admit says why a pod would have its tenant exceed its share; nothing: it would not.
func (s Shares) Admit(pod *corev1.Pod, dryRun bool) (refusal string) {
	return s.c.caches.Admit(pod, dryRun, time.Now())
}
