package reflector

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// policyDebounce is how long changes of pods and namespaces are batched before the NetworkPolicies that select them are
// reconciled. Pods start in groups, and each reconcile scans all pods that the policy may select.
const policyDebounce = 100 * time.Millisecond

// homePodCache caches the pods of home that NetworkPolicies may select. The watch starts only when a policy needs it,
// because it is the only one that grows with all pods of the cluster.
type homePodCache struct {
	*informer.Cache[*corev1.Pod]
	once      sync.Once
	requested chan struct{}
}

func newHomePodCache(h *Home) *homePodCache {
	notTerminal := fields.AndSelectors(
		fields.OneTermNotEqualSelector("status.phase", string(corev1.PodSucceeded)),
		fields.OneTermNotEqualSelector("status.phase", string(corev1.PodFailed)),
	).String()
	return &homePodCache{requested: make(chan struct{}), Cache: informer.New(informer.Options[*corev1.Pod]{
		Name: "pods that policies name",
		ListWatch: informer.ListWatch(h.cfg.Client, h.cfg.Client.CoreV1().Pods(""), func(o *metav1.ListOptions) {
			o.FieldSelector = notTerminal
		}),
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		Trim:     trimHomePod, Changed: h.onHomePodChange, PageSize: informer.UserPageSize,
	})}
}

// request starts the watch. It is idempotent.
func (p *homePodCache) request() { p.once.Do(func() { close(p.requested) }) }

func (p *homePodCache) run(ctx context.Context) {
	select {
	case <-p.requested:
		p.Run(ctx)
	case <-ctx.Done():
	}
}

// trimHomePod keeps a pod's identity, labels and addresses.
func trimHomePod(pod *corev1.Pod) {
	*pod = corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, ResourceVersion: pod.ResourceVersion, Labels: pod.Labels,
		},
		Spec:   corev1.PodSpec{NodeName: pod.Spec.NodeName, HostNetwork: pod.Spec.HostNetwork},
		Status: corev1.PodStatus{Phase: pod.Status.Phase, PodIPs: pod.Status.PodIPs},
	}
}

// isAddressable reports whether a policy can select a pod on a real node by its IPs. A host-network pod has the node's
// IPs, and those of a terminal pod may have been reused.
func (h *Home) isAddressable(pod *corev1.Pod) bool {
	return pod != nil && len(pod.Status.PodIPs) > 0 && !pod.Spec.HostNetwork && !terminal(pod) && h.pair(pod.Spec.NodeName) == nil
}

// podAddresses returns the IPs, as home sees them, of the selected pods on real nodes.
func (h *Home) podAddresses(namespace string, selector labels.Selector) []netip.Addr {
	var out []netip.Addr
	for _, pod := range h.pods.Index(cache.NamespaceIndex, namespace) {
		if !h.isAddressable(pod) || !selector.Matches(labels.Set(pod.Labels)) {
			continue
		}
		for _, ip := range pod.Status.PodIPs {
			if a, err := netip.ParseAddr(ip.IP); err == nil {
				out = append(out, a)
			}
		}
	}
	return out
}

// selectNamespaces returns the names of the namespaces that match a selector.
func (h *Home) selectNamespaces(selector labels.Selector) []string {
	var out []string
	for _, ns := range h.namespaces.List() {
		if selector.Matches(labels.Set(ns.Labels)) {
			out = append(out, ns.Name)
		}
	}
	return out
}

// isIsolated reports whether a NetworkPolicy isolates a pod with these labels for ingress.
func (p *Pair) isIsolated(namespace string, pod labels.Set) bool {
	if p.grant(namespace).None[string(residency.NetworkPolicy)] {
		return false // no policy is copied that could allow traffic
	}
	return slices.ContainsFunc(p.home.policies.local.Index(cache.NamespaceIndex, namespace), func(policy *networkingv1.NetworkPolicy) bool {
		if !translate.IsolatesIngress(policy) {
			return false
		}
		selector, err := metav1.LabelSelectorAsSelector(&policy.Spec.PodSelector)
		return err == nil && selector.Matches(pod)
	})
}

// isPolicyReady reports whether the caches that are needed to translate a policy have synced.
func (h *Home) isPolicyReady(policy *networkingv1.NetworkPolicy) bool {
	if !translate.SelectsPods(policy) {
		return true
	}
	h.pods.request()
	return h.pods.HasSynced()
}

// onPolicyChange enqueues the pods of a policy's namespace, because their twins have a label that says whether they are
// isolated.
func (h *Home) onPolicyChange(before, now *networkingv1.NetworkPolicy) {
	if before != nil && now != nil && translate.IsolatesIngress(before) == translate.IsolatesIngress(now) &&
		apiequality.Semantic.DeepEqual(before.Spec.PodSelector, now.Spec.PodSelector) {
		return
	}
	namespace := cmp.Or(now, before).Namespace
	h.forEachPair(func(p *Pair) {
		for _, pod := range p.pods.Index(cache.NamespaceIndex, namespace) {
			h.queue.Add(p.podKey(pod.Namespace, pod.Name))
		}
	})
}

// onHomePodChange enqueues the policies that may select a pod, if its labels or IPs have changed.
func (h *Home) onHomePodChange(before, now *corev1.Pod) {
	wasAddressable, addressable := h.isAddressable(before), h.isAddressable(now)
	if !wasAddressable && !addressable || wasAddressable && addressable && maps.Equal(before.Labels, now.Labels) && slices.Equal(before.Status.PodIPs, now.Status.PodIPs) {
		return
	}
	namespace := cmp.Or(now, before).Namespace
	for _, policy := range h.policies.local.Index(cache.NamespaceIndex, namespace) {
		if translate.SelectsPods(policy) {
			h.enqueuePolicy(policy)
		}
	}
	var set labels.Set
	if ns, ok := h.namespaces.Get("", namespace); ok {
		set = ns.Labels
	}
	h.enqueueNamespacePolicies(func(policy *networkingv1.NetworkPolicy) bool { return translate.NamesNamespace(policy, set) })
}

// enqueueNamespacePolicies enqueues the matching policies among those with a namespace selector.
func (h *Home) enqueueNamespacePolicies(matches func(*networkingv1.NetworkPolicy) bool) {
	for _, policy := range h.policies.local.Index(indexSelectsNamespaces, "") {
		if matches(policy) {
			h.enqueuePolicy(policy)
		}
	}
}

// anyPolicy matches all policies with a namespace selector. They are few, and namespaces rarely change.
func anyPolicy(*networkingv1.NetworkPolicy) bool { return true }

// enqueuePolicy enqueues a policy after policyDebounce.
func (h *Home) enqueuePolicy(policy *networkingv1.NetworkPolicy) {
	h.forEachPair(func(p *Pair) {
		if h.policies.isRelevant(p, policy) {
			h.queue.AddAfter(key{p.cfg.Node, kindNetworkPolicy, policy.Namespace, policy.Name}, policyDebounce)
		}
	})
}

// views returns the CIDRs that have different addresses at home and in the peer.
func (p *Pair) views() []translate.View {
	var out []translate.View
	state := p.state.Load()
	if own := state.OwnAddresses; own != nil {
		for _, a := range own.Aliases() {
			out = append(out, translate.View{Home: a.Range, Peer: a.As})
		}
	}
	if peer := state.Addresses; peer != nil {
		for _, a := range peer.Aliases() {
			out = append(out, translate.View{Home: a.As, Peer: a.Range})
		}
	}
	return out
}

// policyEnv adds to env the inputs for translating NetworkPolicies and the pods that they select.
func (s *remoteNamespace) policyEnv(env *translate.Env) {
	h := s.pair.home
	env.HomeRanges = func() []netip.Prefix { return s.pair.state.Load().OwnPods }
	env.Views, env.HomePods, env.Namespaces = s.pair.views, h.podAddresses, h.selectNamespaces
	env.TenantNamespace = func(local string) (string, bool) {
		if s := s.pair.namespace(local); s != nil {
			return s.remote, true
		}
		return "", false
	}
	env.Isolated = func(pod map[string]string) bool { return s.pair.isIsolated(s.local, pod) }
}
