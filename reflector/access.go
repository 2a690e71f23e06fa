package reflector

import (
	"slices"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// Access describes which of home's namespaces a peer needs.
type Access struct {
	// Tenant lists, sorted, the namespaces that need a tenant namespace. Nil while the watches of the peer are suspended.
	Tenant []string
	// Reachable has the namespaces whose endpoints the peer may reach. With the value false, existing access is kept
	// but none is added.
	Reachable map[string]bool
}

// Access returns what the peer needs now. The second result is false until the caches have synced.
func (p *Pair) Access() (Access, bool) {
	if !p.core.Home.HasSynced() || !p.core.Pods.HasSynced() {
		return Access{}, false
	}

	grants := p.core.Grants()
	held := p.heldNamespaces()
	access := Access{Tenant: []string{}, Reachable: map[string]bool{}}
	for namespace := range held {
		if _, known := grants[namespace]; !known {
			grants[namespace] = residency.Grant{}
		}
	}

	for namespace, g := range grants {
		if residency.Decide(g, residency.Object{Kind: residency.Namespace, Present: p.core.Namespace(namespace) != nil,
			InUse: held[namespace]}) == residency.Sync {
			access.Tenant = append(access.Tenant, namespace)
		}
		traffic := residency.Object{Kind: residency.Traffic, InUse: held[namespace] && p.core.HasRunningPods(namespace)}
		if action := residency.Decide(g, traffic); action != residency.Remove {
			access.Reachable[namespace] = action == residency.Sync
		}
	}

	slices.Sort(access.Tenant)
	if p.core.IsSuspended() {
		access.Tenant = nil
	}
	return access, true
}

// heldNamespaces returns the namespaces whose tenant namespace must not be deleted, because it may contain twins or
// PVCs.
func (p *Pair) heldNamespaces() map[string]bool {
	held := p.core.Pods.NamespacesWith(core.IsReportedRunning)
	for _, namespace := range p.home.volumes.Namespaces(p.core.Config.Peer) {
		held[namespace] = true
	}

	for _, ns := range p.core.AllNamespaces() {
		// PVCs of a namespace that home does not have are left to the provider, which keeps them and notifies its
		// administrator.
		_, exists := p.core.Home.Namespaces.Get("", ns.Local)
		if !ns.HasSynced() || ns.Twins.Len() > 0 || (exists && ns.Copies[core.KindPVC].Len() > 0) {
			held[ns.Local] = true
		}
	}

	return held
}

// Wanted lists, sorted, the local namespaces that need a tenant namespace at the peer: those that are open towards it,
// and those that still have pods or PVCs there. It returns nil until the caches have synced.
func (p *Pair) Wanted() []string {
	access, _ := p.Access()
	return access.Tenant
}
