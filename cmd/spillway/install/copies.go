package install

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// A legacy controller is one that does not set status.openServices. It copies every open namespace to every peer, and
// keeps no inventory, so this file derives its copies from the objects at home.

// obsoleteCopy is an object that a legacy controller has copied to a peer, and that its successor removes.
type obsoleteCopy struct {
	Peer      string         `json:"peer"`
	Namespace string         `json:"namespace"`
	Kind      residency.Kind `json:"kind"`
	Name      string         `json:"name"`
	// IfIngresses is true if the copy exists only in a peer that serves this cluster's Ingresses. Only the peer records
	// whether it does.
	IfIngresses bool `json:"ifPeerServesIngresses,omitempty"`
}

// legacyPeer is a peer whose Peering a legacy controller reconciles.
type legacyPeer struct {
	peering *v1alpha1.Peering
	node    *corev1.Node
	pods    map[string][]*corev1.Pod // on the virtual node, by namespace; without guard pods
	volumes map[string]bool          // namespaces that have a PersistentVolume in the peer

	transferred map[string]bool // namespaces that have a transferred volume in the peer, as after a downgrade
}

// homeNamespace is a namespace with the objects that can be copied.
type homeNamespace struct {
	*corev1.Namespace
	policies   []*v1alpha1.OffloadPolicy
	migrations []*v1alpha1.Migration
	objects    map[objectRef]objectFlags // Secrets, ConfigMaps, Services and NetworkPolicies
	slices     []*discoveryv1.EndpointSlice
	ingresses  []*networkingv1.Ingress
}

type objectRef struct {
	kind residency.Kind
	name string
}

// objectFlags are the fields of residency.Object that follow from an object's metadata.
type objectFlags struct{ disabled, onlyIfWanted bool }

// obsoleteCopies returns, sorted, what a legacy controller has copied to peers and residency.Decide removes.
func obsoleteCopies(peers []legacyPeer, namespaces map[string]*homeNamespace) []obsoleteCopy {
	var out []obsoleteCopy
	for _, peer := range peers {
		var tenants []*tenantNamespace
		active := false
		for _, ns := range namespaces {
			t := newTenantNamespace(peer, ns)
			allowsPods := t.grant.Pods && t.grant.Rule.Verdict != residency.Excluded
			active = active || t.running || allowsPods
			tenants = append(tenants, t)
		}

		for _, t := range tenants {
			t.grant = t.grant.WithActive(active)
			out = append(out, t.obsolete()...)
		}
	}

	slices.SortFunc(out, func(a, b obsoleteCopy) int {
		return cmp.Or(cmp.Compare(a.Peer, b.Peer), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Name, b.Name))
	})
	return out
}

// tenantNamespace is one namespace in one peer.
type tenantNamespace struct {
	peer  legacyPeer
	home  *homeNamespace
	set   policy.Set
	grant residency.Grant

	bound, running bool // a pod other than a DaemonSet's is on the virtual node; one of these has a twin
	// The objects that those pods reference: any pod, an allowed pod, and a pod with a twin.
	referred, wanted, inUse map[objectRef]bool
}

func newTenantNamespace(peer legacyPeer, home *homeNamespace) *tenantNamespace {
	t := &tenantNamespace{peer: peer, home: home, referred: map[objectRef]bool{}, wanted: map[objectRef]bool{}, inUse: map[objectRef]bool{}}
	disabled := func(kind residency.Kind, name string) bool { return home.objects[objectRef{kind, name}].disabled }
	t.set = state.LegacySet(home.policies, home.migrations).Restrict(home.Namespace, []*v1alpha1.Peering{peer.peering}, disabled)
	at := policy.VirtualNode{Peer: peer.peering.Name, Labels: peer.node.Labels}

	// A peer that offers no node reports no labels either.
	labelsKnown := peer.node.Labels[corev1.LabelArchStable] != "" || !peer.node.Status.Allocatable.Pods().IsZero()
	current := t.set // a legacy controller ignores transferred volumes
	if peer.transferred[home.Name] {
		current = current.WithTransfers(nil, []string{peer.peering.Name})
	}

	t.grant = current.Grant(home.Namespace, peer.peering, at, labelsKnown)
	for _, pod := range peer.pods[home.Name] {
		if cluster.IsDaemonSetPod(pod) {
			continue
		}

		allowed := t.set.Evaluate(home.Namespace, pod, at).Refusal == "" && t.set.KeptAtHome(&pod.Spec) == ""
		running := hasTwin(pod)
		t.bound = true
		t.running = t.running || running

		for _, ref := range references(pod) {
			t.referred[ref] = true
			t.wanted[ref] = t.wanted[ref] || allowed
			t.inUse[ref] = t.inUse[ref] || running
		}
	}

	return t
}

// hasTwin reports whether pod is not terminal and its status shows a twin, even an unschedulable one.
func hasTwin(pod *corev1.Pod) bool {
	c := podstatus.Condition(pod, v1alpha1.PodConditionOffloaded)
	unschedulable := c != nil && c.Reason == v1alpha1.ReasonTwinUnschedulable
	return !podstatus.IsTerminal(pod) && (unschedulable || pod.Status.Phase == corev1.PodRunning || pod.Status.StartTime != nil)
}

func references(pod *corev1.Pod) []objectRef {
	var refs []objectRef
	for _, r := range translate.ListReferences(&pod.Spec) {
		kind := residency.ConfigMap
		if r.Secret {
			kind = residency.Secret
		}
		refs = append(refs, objectRef{kind, r.Name})
	}

	if translate.NeedsTokenSecret(&pod.Spec) {
		refs = append(refs, objectRef{residency.Token, translate.TokenSecretName(pod.UID)})
	}
	return refs
}

func (t *tenantNamespace) obsolete() []obsoleteCopy {
	for _, ingress := range t.home.ingresses {
		if t.isRetained(objectRef{residency.Ingress, ingress.Name}) {
			for _, name := range translate.IngressSecrets(ingress) {
				ref := objectRef{residency.Secret, name}
				t.wanted[ref] = true
				t.inUse[ref] = t.inUse[ref] || t.running
			}
		}
	}

	var out []obsoleteCopy
	for ref, ifIngresses := range t.legacyCopies() {
		if !t.isRetained(ref) {
			out = append(out, obsoleteCopy{t.peer.peering.Name, t.home.Name, ref.kind, ref.name, ifIngresses})
		}
	}
	return out
}

// isRetained reports whether the current controller leaves an existing copy in the peer.
func (t *tenantNamespace) isRetained(ref objectRef) bool {
	flags := t.home.objects[ref]
	o := residency.Object{Kind: ref.kind, Present: true, InUse: t.running, Disabled: flags.disabled, OnlyIfWanted: flags.onlyIfWanted}
	switch ref.kind {
	case residency.Secret, residency.ConfigMap, residency.Token:
		o.Wanted = t.wanted[ref]
		o.InUse = t.inUse[ref]
	case residency.Namespace:
		o.InUse = t.running || t.peer.volumes[t.home.Name]
	}
	return residency.Decide(t.grant, o) != residency.Remove
}

// legacyCopies returns what a legacy controller copies. The value is that of obsoleteCopy.IfIngresses.
func (t *tenantNamespace) legacyCopies() map[objectRef]bool {
	ns := t.home.Namespace
	open := t.set.SharesServices(ns)
	inUse := open || t.bound || t.peer.volumes[ns.Name]
	if ns.DeletionTimestamp != nil || !inUse {
		return nil
	}

	all, none := t.legacyKinds()
	// Any pod on the virtual node opens a tenant namespace that exists, even that of a DaemonSet.
	copiesKind := func(kind residency.Kind) bool { return !none[string(kind)] && (open || len(t.peer.pods[ns.Name]) > 0) }

	copies := map[objectRef]bool{{residency.Namespace, ns.Name}: false}
	if copiesKind(residency.Ingress) {
		t.addIngresses(copies)
	}
	t.addLegacyObjects(copies, all, copiesKind)
	for _, slice := range t.home.slices {
		if copiesKind(residency.EndpointSlice) && t.hasEndpointsToCopy(slice) {
			copies[objectRef{residency.EndpointSlice, slice.Name}] = false
		}
	}
	if !none[string(residency.Token)] {
		t.addLegacyTokens(copies)
	}

	return copies
}

// addLegacyObjects adds the objects at home that a legacy controller copies. It copies a Secret or ConfigMap that is
// referred to, or whose kind is in all. For the other kinds, copiesKind decides.
func (t *tenantNamespace) addLegacyObjects(copies map[objectRef]bool, all map[string]bool, copiesKind func(residency.Kind) bool) {
	for ref, flags := range t.home.objects {
		copied := copiesKind(ref.kind)
		if ref.kind == residency.Secret || ref.kind == residency.ConfigMap {
			copied = t.referred[ref] || (all[string(ref.kind)] && !flags.onlyIfWanted)
		}

		isAPIServer := t.home.Namespace.Name == corev1.NamespaceDefault && ref == objectRef{residency.Service, "kubernetes"}
		if copied && !isAPIServer {
			copies[ref] = false
		}
	}
}

// addLegacyTokens adds the ServiceAccount tokens that are referred to. A legacy controller copies none if the tunnel is off.
func (t *tenantNamespace) addLegacyTokens(copies map[objectRef]bool) {
	if v1alpha1.TunnelModeOf(t.peer.peering.Spec.Tunnel) == v1alpha1.TunnelModeOff {
		return
	}

	for ref := range t.referred {
		if ref.kind == residency.Token {
			copies[ref] = false
		}
	}
}

// legacyKinds returns the kinds of which a legacy controller copies every object, and those of which it copies none.
func (t *tenantNamespace) legacyKinds() (all, none map[string]bool) {
	if t.home.Labels[v1alpha1.LabelOffload] == v1alpha1.OffloadServices {
		return nil, map[string]bool{string(residency.Ingress): true, string(residency.NetworkPolicy): true}
	}
	all, none = t.set.Kinds()
	if t.set.ClosedReason(t.home.Namespace) != "" {
		return nil, none
	}
	return all, none
}

// addIngresses adds the Ingresses and their Secrets.
func (t *tenantNamespace) addIngresses(copies map[objectRef]bool) {
	for _, ingress := range t.home.ingresses {
		copies[objectRef{residency.Ingress, ingress.Name}] = true
		for _, name := range translate.IngressSecrets(ingress) {
			ref := objectRef{residency.Secret, name}
			if _, exists := t.home.objects[ref]; exists {
				copies[ref] = true
			}
		}
	}
}

// hasEndpointsToCopy reports whether an EndpointSlice has endpoints that the peer's own controller does not find.
func (t *tenantNamespace) hasEndpointsToCopy(slice *discoveryv1.EndpointSlice) bool {
	elsewhere := func(e discoveryv1.Endpoint) bool { return e.NodeName == nil || *e.NodeName != t.peer.node.Name }
	return slice.Labels[discoveryv1.LabelServiceName] != "" && !translate.IsAPIServerSlice(slice) &&
		slices.ContainsFunc(slice.Endpoints, elsewhere)
}
