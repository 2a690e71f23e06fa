package objects

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// policyDebounce is how long changes of pods and namespaces are batched before the NetworkPolicies that select them are
// reconciled. Pods start in groups, and each reconcile scans all pods that the policy may select.
const policyDebounce = 100 * time.Millisecond

func (c *Controller) networkPolicyConfig() copier.Config[*networkingv1.NetworkPolicy] {
	return copier.Config[*networkingv1.NetworkPolicy]{
		Kind:     core.KindNetworkPolicy,
		Optional: true,
		CopyAll:  true,
		ListWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.NetworkingV1().NetworkPolicies(namespace), tweak)
		},
		Client: func(c kubernetes.Interface, namespace string) copier.ObjectClient[*networkingv1.NetworkPolicy] {
			return c.NetworkingV1().NetworkPolicies(namespace)
		},
		Indexers:      cache.Indexers{indexSelectsNamespaces: namespaceSelectorIndex},
		Summarize:     summarizeNetworkPolicy,
		OnChange:      c.onPolicyChange,
		IsReady:       c.isPolicyReady,
		Translate:     translate.NetworkPolicy,
		Equal:         translate.NetworkPolicyEqual,
		NeedsRecreate: func(_, _ *networkingv1.NetworkPolicy) bool { return false },
		TrimCopy:      func(o *networkingv1.NetworkPolicy) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// summarizeNetworkPolicy keeps which pods a policy isolates, so that no twin starts unprotected while the policy is
// loaded. A selector that is too large to keep selects all pods.
func summarizeNetworkPolicy(stub, full *networkingv1.NetworkPolicy) {
	const maxSelectorBytes = 4 << 10
	stub.Spec.PolicyTypes = full.Spec.PolicyTypes
	if full.Spec.PodSelector.Size() <= maxSelectorBytes {
		stub.Spec.PodSelector = full.Spec.PodSelector
	}
}

// indexSelectsNamespaces indexes, under "", the NetworkPolicies whose copies may depend on other namespaces.
const indexSelectsNamespaces = "selects namespaces"

func namespaceSelectorIndex(obj any) ([]string, error) {
	policy := obj.(*networkingv1.NetworkPolicy)
	if translate.SelectsNamespaces(policy) || translate.HasIPBlock(policy) || translate.ResolvesPortsEverywhere(policy) {
		return []string{""}, nil
	}
	return nil, nil
}

// selectNamespaces returns the names of the namespaces that match a selector.
func (c *Controller) selectNamespaces(selector labels.Selector) []string {
	var out []string
	for _, ns := range c.home.Namespaces.List() {
		if selector.Matches(labels.Set(ns.Labels)) {
			out = append(out, ns.Name)
		}
	}
	return out
}

// isIsolated reports whether a NetworkPolicy isolates a pod with these labels for ingress.
func (c *Controller) isIsolated(p *core.Pair, namespace string, pod labels.Set) bool {
	if p.Grant(namespace).None[string(residency.NetworkPolicy)] {
		return false // no policy is copied that could allow traffic
	}
	return slices.ContainsFunc(c.policies.Local.Index(cache.NamespaceIndex, namespace), func(policy *networkingv1.NetworkPolicy) bool {
		return translate.MayIsolate(policy, pod)
	})
}

// isPolicyReady reports whether the caches that are needed to translate a policy have synced.
func (c *Controller) isPolicyReady(policy *networkingv1.NetworkPolicy) bool {
	ready := true
	if translate.SelectsPods(policy) || translate.ResolvesPortsEverywhere(policy) {
		c.pods.request()
		ready = c.pods.HasSynced()
	}
	if translate.HasIngressIPBlock(policy) {
		c.nodes.request()
		ready = ready && c.nodes.HasSynced()
	}
	return ready
}

// onPolicyChange enqueues the pods of a policy's namespace, because their twins have a label that says whether they are
// isolated.
func (c *Controller) onPolicyChange(before, after *networkingv1.NetworkPolicy) {
	if before != nil && after != nil && translate.IsolatesIngress(before) == translate.IsolatesIngress(after) &&
		apiequality.Semantic.DeepEqual(before.Spec.PodSelector, after.Spec.PodSelector) {
		return
	}
	namespace := cmp.Or(after, before).Namespace
	c.home.ForEachPair(func(p *core.Pair) {
		for _, pod := range p.Pods.Index(cache.NamespaceIndex, namespace) {
			c.home.Queue.Add(p.PodKey(pod.Namespace, pod.Name))
		}
	})
}

// enqueueNamespacePolicies enqueues the matching policies in indexSelectsNamespaces.
func (c *Controller) enqueueNamespacePolicies(matches func(*networkingv1.NetworkPolicy) bool) {
	for _, policy := range c.policies.Local.Index(indexSelectsNamespaces, "") {
		if matches(policy) {
			c.enqueuePolicy(policy)
		}
	}
}

// anyPolicy matches all policies in indexSelectsNamespaces. They are few, and namespaces rarely change.
func anyPolicy(*networkingv1.NetworkPolicy) bool { return true }

// enqueuePolicy enqueues a policy after policyDebounce.
func (c *Controller) enqueuePolicy(policy *networkingv1.NetworkPolicy) {
	c.home.ForEachPair(func(p *core.Pair) {
		if c.policies.IsRelevant(p, policy) {
			c.home.Queue.AddAfter(p.KeyFor(core.KindNetworkPolicy, policy.Namespace, policy.Name), policyDebounce)
		}
	})
}

// views returns the CIDRs that have different addresses at home and in the peer.
func views(p *core.Pair) []translate.View {
	var out []translate.View
	state := p.State()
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
func (c *Controller) policyEnv(ns *core.RemoteNamespace, env *translate.Env) {
	env.HomeRanges = func() []netip.Prefix { return ns.Pair.State().OwnPods }
	env.Views = func() []translate.View { return views(ns.Pair) }
	env.HomePods = c.podAddresses
	env.HomePorts = c.podPorts
	env.PodCIDRs = ns.Pair.State().PodCIDRs
	env.NodeTunnels = c.nodeTunnels
	env.APIServer = func() translate.APIServer { return c.apiServer(ns.Pair) }
	env.Namespaces = c.selectNamespaces

	env.TenantNamespace = func(local string) (string, bool) {
		if other := ns.Pair.Namespace(local); other != nil {
			return other.Remote, true
		}
		return "", false
	}
	env.Isolated = func(pod map[string]string) bool { return c.isIsolated(ns.Pair, ns.Local, pod) }
}
