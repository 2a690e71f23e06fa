package reflector

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// This file collects the input of residency.Decide. Only that function decides whether an object may go to a peer.

// peerRules is implemented by Rules that distinguish between peers.
type peerRules interface {
	// Grant returns what a namespace allows towards the peer of a virtual node.
	Grant(namespace *corev1.Namespace, node string) residency.Grant
}

// grant returns what a namespace allows towards the peer of a virtual node. An unknown namespace allows nothing.
func (h *Home) grant(namespace, node string) residency.Grant {
	ns, ok := h.namespaces.Get("", namespace)
	if !ok {
		return residency.Grant{}
	}
	if rules, ok := h.cfg.Rules.(peerRules); ok {
		return rules.Grant(ns, node)
	}
	rules := h.cfg.Rules.Namespace(ns)
	return residency.Grant{Pods: rules.Refusal == "", Services: rules.Serves, All: rules.All, None: rules.None}
}

func (p *Pair) grant(namespace string) residency.Grant {
	return p.home.grant(namespace, p.cfg.Node).WithActive(!p.inactive.Load())
}

// Excluded lists, sorted, the namespaces whose data residency rule allows no new pod on a virtual node.
func (h *Home) Excluded(node string) []string {
	var names []string
	for _, ns := range h.namespaces.List() {
		if _, hasRule := ns.Annotations[residency.Annotation]; hasRule && h.grant(ns.Name, node).Rule.Verdict != residency.Allowed {
			names = append(names, ns.Name)
		}
	}
	slices.Sort(names)
	return names
}

// podRefusal returns why a pod may not get a twin, or "" if it may.
func (p *Pair) podRefusal(local *corev1.Pod, rules PodRules) string {
	if _, ok := local.Annotations[corev1.MirrorPodAnnotationKey]; ok {
		return "static pods belong to the kubelet that created them"
	}
	g, disabled := p.grant(local.Namespace), p.home.disabledReference(local)
	if residency.Decide(g, residency.Object{Kind: residency.Pod, Wanted: rules.Refusal == "", Disabled: disabled != ""}) == residency.Sync {
		return ""
	}
	return cmp.Or(rules.Refusal, g.Rule.Message, disabled, "namespace "+local.Namespace+" is not open towards peer "+p.cfg.Peer+": `spillway explain` says why")
}

// disabledReference returns a message that names a ConfigMap or Secret of the pod that is labeled to stay at home, or
// "".
func (h *Home) disabledReference(pod *corev1.Pod) (message string) {
	forEachReference(pod, func(k kind, name string) {
		if h.copiers[k].IsDisabled(pod.Namespace, name) {
			message = residency.DisabledMessage(residency.Kind(k), name)
		}
	})
	return message
}

// isWanted reports whether a pod's policy and the objects it references let it run in the peer. The namespace's rule is
// left to residency.Decide.
func (p *Pair) isWanted(pod *corev1.Pod) bool {
	if _, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]; mirror {
		return false
	}
	return p.podRules(pod).Refusal == "" && p.home.disabledReference(pod) == ""
}

// twinOf returns the twin of a pod, or nil.
func (p *Pair) twinOf(pod *corev1.Pod) *corev1.Pod {
	if s := p.namespace(pod.Namespace); s != nil && !Idle(pod) {
		if twin, ok := s.twins.Get(s.remote, pod.Name); ok && originUID(twin) == pod.UID {
			return twin
		}
	}
	return nil
}

// isRunning reports whether a pod has a twin that has not terminated.
func (p *Pair) isRunning(pod *corev1.Pod) bool {
	twin := p.twinOf(pod)
	return twin != nil && !terminal(twin)
}

// isReportedRunning reports whether a pod's status says that it has a twin.
func isReportedRunning(pod *corev1.Pod) bool {
	return pod != nil && !Idle(pod) && !terminal(pod) && hasStarted(pod) && !isNotAllowed(pod)
}

func isNotAllowed(pod *corev1.Pod) bool {
	c := translate.Condition(pod.Status.Conditions, v1alpha1.PodConditionOffloaded)
	return c != nil && c.Reason == reasonNotAllowed
}

// hasRunningPods reports whether a pod of a namespace runs in the peer. It starts from the local pods, because a
// provider can forge twins. Until the twins have synced, it uses the statuses of the local pods.
func (p *Pair) hasRunningPods(namespace string) bool {
	running := isReportedRunning
	if s := p.namespace(namespace); s != nil && s.synced.Load() {
		running = p.isRunning
	}
	return slices.ContainsFunc(p.pods.Index(cache.NamespaceIndex, namespace), running)
}

// decide returns what to do about an object at the peer. It fills in o.Wanted and o.InUse.
func (p *Pair) decide(namespace, name string, o residency.Object) residency.Action {
	g, k := p.grant(namespace), kind(o.Kind)
	if k != kindSecret && k != kindConfigMap && k != kindToken {
		if residency.Decide(g, o) == residency.Sync {
			return residency.Sync
		}
		o.InUse = (o.Present || p.needsNewObjects(namespace, k)) && p.hasRunningPods(namespace)
		return residency.Decide(g, o)
	}
	users := p.referencingPods(k, namespace, name)
	o.Wanted = slices.ContainsFunc(users, p.isWanted)
	if k == kindSecret && p.isIngressSecret(namespace, name) {
		o.Wanted, o.InUse = true, o.Present && p.hasRunningPods(namespace)
	}
	if residency.Decide(g, o) == residency.Sync {
		return residency.Sync
	}
	o.InUse = o.InUse || (o.Present || k != kindToken) && slices.ContainsFunc(users, p.isRunning)
	return residency.Decide(g, o)
}

// needsNewObjects reports whether running pods depend on objects of a kind that the peer does not have yet. Services
// count only if the peer has some: a deleted policy may have withheld them.
func (p *Pair) needsNewObjects(namespace string, k kind) bool {
	if k == kindService || k == kindEndpointSlice {
		s := p.namespace(namespace)
		return s != nil && s.copies[kindService].Len() > 0
	}
	return k != kindIngress
}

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
	if !p.home.hasSynced() || !p.pods.HasSynced() {
		return Access{}, false
	}
	grants, held := p.grants(), p.heldNamespaces()
	access := Access{Tenant: []string{}, Reachable: map[string]bool{}}
	for namespace := range held {
		if _, known := grants[namespace]; !known {
			grants[namespace] = residency.Grant{}
		}
	}
	for namespace, g := range grants {
		if residency.Decide(g, residency.Object{Kind: residency.Namespace, Present: p.namespace(namespace) != nil, InUse: held[namespace]}) == residency.Sync {
			access.Tenant = append(access.Tenant, namespace)
		}
		traffic := residency.Object{Kind: residency.Traffic, InUse: held[namespace] && p.hasRunningPods(namespace)}
		if action := residency.Decide(g, traffic); action != residency.Remove {
			access.Reachable[namespace] = action == residency.Sync
		}
	}
	slices.Sort(access.Tenant)
	if p.suspended.Load() {
		access.Tenant = nil
	}
	return access, true
}

// grants returns the grants of all namespaces that are not terminating. It also records whether the peer is active,
// that is, runs pods of home or may do so.
func (p *Pair) grants() map[string]residency.Grant {
	grants, active := map[string]residency.Grant{}, slices.ContainsFunc(p.pods.List(), func(pod *corev1.Pod) bool { return isReportedRunning(pod) || p.isRunning(pod) })
	for _, ns := range p.home.namespaces.List() {
		if ns.DeletionTimestamp == nil {
			g := p.home.grant(ns.Name, p.cfg.Node)
			grants[ns.Name], active = g, active || g.Pods && g.Rule.Verdict != residency.Excluded
		}
	}
	for namespace, g := range grants {
		grants[namespace] = g.WithActive(active)
	}
	if p.inactive.Swap(!active) == active {
		for _, s := range p.syncedNamespaces() {
			s.enqueueAll()
		}
	}
	return grants
}

// heldNamespaces returns the namespaces whose tenant namespace must not be deleted, because it may contain twins or
// PVCs.
func (p *Pair) heldNamespaces() map[string]bool {
	held := map[string]bool{}
	for _, pod := range p.pods.List() {
		if isReportedRunning(pod) {
			held[pod.Namespace] = true
		}
	}
	for _, pv := range p.home.volumes.inPeer(p.cfg.Peer) {
		if namespace := namespaceOf(pv); namespace != "" {
			held[namespace] = true
		}
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	for local, s := range p.namespaces {
		// PVCs of a namespace that home does not have are left to the provider, which keeps them and notifies its
		// administrator.
		_, exists := p.home.namespaces.Get("", local)
		if !s.synced.Load() || s.twins.Len() > 0 || exists && s.copies[kindPVC].Len() > 0 {
			held[local] = true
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
