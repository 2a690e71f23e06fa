package core

import (
	"maps"
	"slices"

	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
)

// Set updates the state of the peer and enqueues what depends on the changes. It reports whether the set of tenant
// namespaces has changed. It must not be called concurrently.
func (p *Pair) Set(after State) (namespacesChanged bool) {
	// Close first, so that the new state, which may lack an IngressClass or a peer, deletes nothing in them.
	closed := p.closeNamespaces(after.Namespaces)
	before := p.state.Swap(&after)
	if p.Pods.updateWatches() {
		p.onNodesChange()
	}

	for _, namespace := range closed {
		p.enqueueNamespace(namespace) // its pods no longer wait for the caches
	}

	namespacesChanged = p.openNamespaces(after.Namespaces) || len(closed) > 0
	if after.Lost != before.Lost {
		p.enqueueAllNow()
	}
	if before.Lost && !after.Lost {
		loop.Trigger(p.reconnected)
	}

	networkChanged := !before.Addresses.Equal(after.Addresses) || !slices.Equal(before.NodeIPs, after.NodeIPs) ||
		len(before.Networks) != len(after.Networks) || before.HomeZones != after.HomeZones
	offerChanged := before.Terms.Protection != after.Terms.Protection || !apiequality.Semantic.DeepEqual(before.Pools, after.Pools)
	outageChanged := before.TunnelLost != after.TunnelLost || !maps.Equal(before.IsolatedNodes, after.IsolatedNodes)
	if networkChanged || offerChanged || outageChanged {
		for _, pod := range p.Pods.List() {
			p.Home.Queue.Add(p.PodKey(pod.Namespace, pod.Name))
		}
	}

	affected := affectedKinds(before, &after)
	for _, ns := range p.SyncedNamespaces() {
		if before.HomeAPI != after.HomeAPI {
			p.enqueueNamespace(ns.Local)
		}
		for _, k := range affected {
			p.Home.Copiers[k].EnqueueLocal(ns)
		}
	}

	return namespacesChanged
}

// onNodesChange enqueues everything that depends on the grants, which are the union over the nodes.
func (p *Pair) onNodesChange() {
	for _, ns := range p.SyncedNamespaces() {
		p.enqueueNamespace(ns.Local)
	}
	p.NotifyWantedChanged()
}

// isListed reports whether the configuration or the current state names a node.
func (p *Pair) isListed(node string) bool {
	_, listed := p.State().Pools[node]
	return listed || node == p.Config.Node
}

// Pool returns the pool behind one of the pair's virtual nodes.
func (p *Pair) Pool(node string) Pool {
	pool, listed := p.State().Pools[node]
	pool.Removed = pool.Removed || (!listed && node != p.Config.Node)
	return pool
}

// affectedKinds returns the kinds whose copies depend on a part of the state that has changed.
func affectedKinds(before, after *State) (out []Kind) {
	ownChanged := !before.OwnAddresses.Equal(after.OwnAddresses)
	if ownChanged {
		out = append(out, KindEndpointSlice)
	}

	cidrsChanged := !before.Addresses.Equal(after.Addresses) || !slices.Equal(before.OwnPods, after.OwnPods) ||
		!slices.Equal(before.Networks, after.Networks) || !before.PodCIDRs.Equal(after.PodCIDRs)
	nameserversChanged := !slices.Equal(before.Nameservers, after.Nameservers) // policies that allow DNS must allow the nameservers
	if ownChanged || cidrsChanged || nameserversChanged {
		out = append(out, KindNetworkPolicy)
	}
	if before.IngressClass != after.IngressClass || before.NoIngressToNames != after.NoIngressToNames {
		out = append(out, KindIngress)
	}
	if before.Terms.Budgets != after.Terms.Budgets || before.Terms.Protection != after.Terms.Protection ||
		!slices.Equal(before.Terms.BudgetPools, after.Terms.BudgetPools) {
		out = append(out, KindPDB)
	}

	return out
}

// enqueueAllNow enqueues every pod and every copy, and resets the backoff of the pods.
func (p *Pair) enqueueAllNow() {
	for _, pod := range p.Pods.List() {
		k := p.PodKey(pod.Namespace, pod.Name)
		p.Home.Queue.Forget(k)
		p.Home.Queue.Add(k)
		p.EnqueueReferences(pod)
	}
	for _, ns := range p.SyncedNamespaces() {
		ns.enqueueAll()
	}
}

// closeNamespaces stops watching the tenant namespaces that are not in mapping, and returns their local names.
func (p *Pair) closeNamespaces(mapping map[string]string) (closed []string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for local, ns := range p.namespaces {
		if mapping[local] != ns.Remote {
			ns.stop()
			ns.closed.Store(true)
			delete(p.namespaces, local)
			p.Budget.releaseNode(local, p.Config.Node)
			p.Home.Budget.releaseNode(local, p.Config.Node)
			p.MarkInventoryStale()
			closed = append(closed, local)
		}
	}

	return closed
}

func (p *Pair) openNamespaces(mapping map[string]string) (opened bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for local, remote := range mapping {
		if p.namespaces[local] == nil && !p.IsSuspended() {
			ns := newRemoteNamespace(p, local, remote)
			p.namespaces[local] = ns
			opened = true
			if p.ctx != nil {
				ns.start(p.ctx)
			}
		}
	}

	return opened
}

// IsLost reports whether the peer is unreachable.
func (p *Pair) IsLost() bool { return p.State().Lost }

// State returns the current state of the peer. The caller must not modify it.
func (p *Pair) State() *State { return p.state.Load() }
