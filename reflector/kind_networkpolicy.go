package reflector

import (
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func (h *Home) networkPolicyConfig() kindConfig[*networkingv1.NetworkPolicy] {
	return kindConfig[*networkingv1.NetworkPolicy]{
		kind:     kindNetworkPolicy,
		optional: true,
		copyAll:  true,
		listWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.NetworkingV1().NetworkPolicies(namespace), tweak)
		},
		client: func(c kubernetes.Interface, namespace string) objectClient[*networkingv1.NetworkPolicy] {
			return c.NetworkingV1().NetworkPolicies(namespace)
		},
		indexers:      cache.Indexers{indexSelectsNamespaces: namespaceSelectorIndex},
		summarize:     summarizeNetworkPolicy,
		onChange:      h.onPolicyChange,
		isReady:       h.isPolicyReady,
		translate:     translate.NetworkPolicy,
		equal:         translate.NetworkPolicyEqual,
		needsRecreate: func(_, _ *networkingv1.NetworkPolicy) bool { return false },
		trimCopy:      func(o *networkingv1.NetworkPolicy) { translate.TrimMeta(&o.ObjectMeta) },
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

// indexSelectsNamespaces indexes, under "", the NetworkPolicies that have a namespace selector.
const indexSelectsNamespaces = "selects namespaces"

func namespaceSelectorIndex(obj any) ([]string, error) {
	if translate.SelectsNamespaces(obj.(*networkingv1.NetworkPolicy)) {
		return []string{""}, nil
	}
	return nil, nil
}
