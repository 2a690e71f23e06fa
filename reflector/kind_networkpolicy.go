package reflector

import (
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func (h *Home) networkPolicies() objectKind[*networkingv1.NetworkPolicy] {
	return objectKind[*networkingv1.NetworkPolicy]{
		kind:     kindNetworkPolicy,
		spare:    true,
		byItself: true,
		watch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.NetworkingV1().NetworkPolicies(namespace), tweak)
		},
		client: func(c kubernetes.Interface, namespace string) objectClient[*networkingv1.NetworkPolicy] {
			return c.NetworkingV1().NetworkPolicies(namespace)
		},
		index:     cache.Indexers{indexSelectsNamespaces: selectsNamespaces},
		summarize: summarizeNetworkPolicy,
		noted:     h.policyChanged,
		ready:     h.policyReady,
		twin:      translate.NetworkPolicy,
		equal:     translate.NetworkPolicyEqual,
		replace:   func(_, _ *networkingv1.NetworkPolicy) bool { return false },
		trim:      func(o *networkingv1.NetworkPolicy) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// summarizeNetworkPolicy keeps which pods a policy isolates, so that no twin starts open while the policy is loaded. A selector that is too
// large to keep selects all pods.
func summarizeNetworkPolicy(stub, full *networkingv1.NetworkPolicy) {
	const mostBytes = 4 << 10
	stub.Spec.PolicyTypes = full.Spec.PolicyTypes
	if full.Spec.PodSelector.Size() <= mostBytes {
		stub.Spec.PodSelector = full.Spec.PodSelector
	}
}

// indexSelectsNamespaces files under the empty value the policies with peers that are named by their namespace.
const indexSelectsNamespaces = "selects namespaces"

func selectsNamespaces(obj any) ([]string, error) {
	if translate.SelectsNamespaces(obj.(*networkingv1.NetworkPolicy)) {
		return []string{""}, nil
	}
	return nil, nil
}
