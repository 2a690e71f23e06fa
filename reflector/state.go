package reflector

import (
	"net/netip"
	"slices"
	"time"

	"github.com/spillway-dev/spillway/internal/address"
)

// State is a snapshot of what a pair needs to know about its peer. Its maps and slices must not be modified. The zero
// value is a reachable peer without tenant namespaces and without address translation.
type State struct {
	// Namespaces maps local namespaces to tenant namespaces.
	Namespaces map[string]string
	// NodeIPs are the addresses of the virtual node, preferred first. Its pods report them as hostIP and hostIPs.
	NodeIPs []netip.Addr
	// Addresses maps the peer's addresses to their aliases at home, and OwnAddresses maps home's addresses to their
	// aliases at the peer. Unmapped addresses are not shown. A nil table means no translation.
	Addresses, OwnAddresses *address.Table
	// OwnPods are the CIDRs of home that contain only pod IPs, sorted. They stand for all pods in NetworkPolicies.
	OwnPods []netip.Prefix
	// HomeAPI is the address at which twins reach home's API server, or the zero value if they cannot.
	HomeAPI netip.AddrPort
	// Nameservers are the servers in the peer that resolve home's names for twins. Without them, twins use the peer's
	// own DNS. ClusterDomain is the domain of the peer's Services. Changes of these fields and of HomeAPI do not affect
	// existing twins, because the pod fields are immutable.
	Nameservers   []netip.Addr
	ClusterDomain string
	// IngressClass is the class with which the peer serves home's Ingresses. If it is empty, no Ingress is copied.
	IngressClass string
	// NoIngressToNames is true if the peer serves no Ingress with a backend of type ExternalName.
	NoIngressToNames bool
	Terms            Terms
	// Lost is true if the peer has been unreachable for longer than the virtual node's hysteresis. Since is when it
	// last responded.
	Lost  bool
	Since time.Time
}

// Set updates the state of the peer and enqueues what depends on the changes. It must not be called concurrently.
func (p *Pair) Set(after State) {
	// Close first, so that the new state, which may lack an IngressClass or a peer, deletes nothing in them.
	closed := p.closeNamespaces(after.Namespaces)
	before := p.state.Swap(&after)
	for _, namespace := range closed {
		p.enqueueNamespace(namespace) // its pods no longer wait for the caches
	}
	if p.openNamespaces(after.Namespaces) || len(closed) > 0 {
		p.home.enqueueNamespacePolicies(anyPolicy) // they contain the names of tenant namespaces
		p.enqueueExternalNames()
	}
	if after.Lost != before.Lost {
		p.enqueueAllNow()
	}
	if !before.Addresses.Equal(after.Addresses) || !slices.Equal(before.NodeIPs, after.NodeIPs) {
		for _, pod := range p.pods.List() {
			p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
		}
	}
	affected := affectedKinds(before, &after)
	for _, s := range p.syncedNamespaces() {
		if before.HomeAPI != after.HomeAPI {
			p.enqueueNamespace(s.local)
		}
		for _, k := range affected {
			s.enqueueFollowers(k)
		}
	}
}

// affectedKinds returns the kinds whose copies depend on a part of the state that has changed.
func affectedKinds(before, after *State) (out []kind) {
	ownChanged := !before.OwnAddresses.Equal(after.OwnAddresses)
	if ownChanged {
		out = append(out, kindEndpointSlice)
	}
	if ownChanged || !before.Addresses.Equal(after.Addresses) || !slices.Equal(before.OwnPods, after.OwnPods) ||
		!slices.Equal(before.Nameservers, after.Nameservers) { // policies that allow DNS must allow the nameservers
		out = append(out, kindNetworkPolicy)
	}
	if before.IngressClass != after.IngressClass || before.NoIngressToNames != after.NoIngressToNames {
		out = append(out, kindIngress)
	}
	if before.Terms.Budgets != after.Terms.Budgets {
		out = append(out, kindPDB)
	}
	return out
}

// enqueueAllNow enqueues every pod and every copy, and resets the backoff of the pods.
func (p *Pair) enqueueAllNow() {
	for _, pod := range p.pods.List() {
		k := p.podKey(pod.Namespace, pod.Name)
		p.home.queue.Forget(k)
		p.home.queue.Add(k)
		p.enqueueReferences(pod)
	}
	for _, s := range p.syncedNamespaces() {
		s.enqueueAll()
	}
}

// closeNamespaces stops watching the tenant namespaces that are not in mapping, and returns their local names.
func (p *Pair) closeNamespaces(mapping map[string]string) (closed []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for local, s := range p.namespaces {
		if mapping[local] != s.remote {
			s.stop()
			s.closed.Store(true)
			delete(p.namespaces, local)
			p.budget.releaseNode(local, p.cfg.Node)
			p.home.budget.releaseNode(local, p.cfg.Node)
			p.markInventoryStale()
			closed = append(closed, local)
		}
	}
	return closed
}

func (p *Pair) openNamespaces(mapping map[string]string) (opened bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for local, remote := range mapping {
		if p.namespaces[local] == nil && !p.suspended.Load() {
			s := newRemoteNamespace(p, local, remote)
			p.namespaces[local] = s
			opened = true
			if p.ctx != nil {
				p.startLocked(s)
			}
		}
	}
	return opened
}

// isLost reports whether the peer is unreachable.
func (p *Pair) isLost() bool { return p.state.Load().Lost }
