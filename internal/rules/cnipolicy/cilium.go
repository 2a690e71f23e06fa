package cnipolicy

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const ciliumNamespaceLabel = "io.kubernetes.pod.namespace"

// ciliumPolicy is a CiliumNetworkPolicy or a CiliumClusterwideNetworkPolicy.
type ciliumPolicy struct {
	Metadata struct{ Namespace string }
	Spec     *ciliumSpec
	Specs    []*ciliumSpec
}

type ciliumSpec struct{ EndpointSelector, NodeSelector *metav1.LabelSelector }

func (p *ciliumPolicy) selector() selector {
	labels := ciliumLabel
	if p.Metadata.Namespace != "" {
		labels = ciliumLabelInNamespace
	}

	var selectors []selector
	for _, spec := range append(p.Specs, p.Spec) {
		if spec != nil && (spec.EndpointSelector != nil || spec.NodeSelector == nil) {
			selectors = append(selectors, ciliumSelector(spec.EndpointSelector, labels))
		}
	}
	return anyOf(selectors...)
}

// ciliumSelector converts an endpoint selector. Cilium can be configured to ignore any label of a pod, so a requirement
// that a pod without labels meets may match every pod.
func ciliumSelector(from *metav1.LabelSelector, labels lookup) selector {
	if from == nil {
		return constant(maybe)
	}

	terms := []selector{labelSelector(&metav1.LabelSelector{MatchLabels: from.MatchLabels}, labels)}
	for _, r := range from.MatchExpressions {
		term := requirement(r, labels)
		terms = append(terms, func(s *Subject) result {
			unlabelled := *s
			unlabelled.labels = nil
			unlabelled.mayAlsoHave = func(string) bool { return false }
			return max(term(s), term(&unlabelled))
		})
	}
	return allOf(terms...)
}

// ciliumLabelInNamespace is ciliumLabel for a namespaced policy, in whose selector Cilium overwrites the namespace.
func ciliumLabelInNamespace(s *Subject, key string) (string, result) {
	if strings.HasSuffix(key, ciliumNamespaceLabel) {
		return "", maybe
	}
	return ciliumLabel(s, key)
}

// ciliumLabel looks up [SOURCE:]KEY among the labels from which Cilium derives the identity of a pod.
func ciliumLabel(s *Subject, key string) (string, result) {
	key = strings.TrimPrefix(strings.TrimPrefix(key, "any:"), "k8s:")
	if inherited, found := strings.CutPrefix(key, "io.cilium.k8s.namespace.labels."); found {
		return namespaceLabel(s, inherited)
	}

	switch {
	case key == ciliumNamespaceLabel:
		return s.namespace.Name, yes
	case key == "io.cilium.k8s.policy.serviceaccount":
		return serviceAccountName(s, key)
	case key == "reserved:host", key == "reserved:health", key == "reserved:ingress":
		return "", no // these endpoints are no pods
	case strings.ContainsAny(key, ":$"), strings.HasPrefix(key, "io.cilium."):
		return "", maybe
	}
	return podLabel(s, key)
}
