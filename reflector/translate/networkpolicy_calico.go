package translate

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// Calico evaluates a Kubernetes NetworkPolicy with some labels that no object has.
const (
	calicoPrefix    = "projectcalico.org/"
	calicoNameLabel = calicoPrefix + "name"
)

// isCalicoPodLabel reports whether Calico derives a label of a pod, as from its namespace or ServiceAccount. A twin has
// another namespace and ServiceAccount, and its cluster may not run Calico.
func isCalicoPodLabel(key string) bool {
	switch key {
	case calicoPrefix + "namespace", calicoPrefix + "serviceaccount", calicoPrefix + "orchestrator":
		return true
	}
	return strings.HasPrefix(key, "pcns.") || strings.HasPrefix(key, "pcsa.")
}

// homePodSelector converts the podSelector of a rule. It returns false if the pods' labels cannot decide it.
func homePodSelector(from *metav1.LabelSelector) (labels.Selector, bool) {
	if from == nil {
		return labels.Everything(), true
	}

	selector, err := metav1.LabelSelectorAsSelector(from)
	if err != nil {
		return nil, false
	}

	requirements, _ := selector.Requirements()
	return selector, !slices.ContainsFunc(requirements, func(r labels.Requirement) bool { return isCalicoPodLabel(r.Key()) })
}

// homeNamespaceSelector converts the namespaceSelector of a rule, with Kubernetes' label for the name in place of
// Calico's. A nil one matches nothing.
func homeNamespaceSelector(from *metav1.LabelSelector) (labels.Selector, error) {
	if from == nil {
		return labels.Nothing(), nil
	}

	s := from.DeepCopy()
	if name, found := s.MatchLabels[calicoNameLabel]; found {
		delete(s.MatchLabels, calicoNameLabel)
		s.MatchExpressions = append(s.MatchExpressions,
			metav1.LabelSelectorRequirement{Key: corev1.LabelMetadataName, Operator: metav1.LabelSelectorOpIn, Values: []string{name}})
	}

	for i, r := range s.MatchExpressions {
		if r.Key == calicoNameLabel {
			s.MatchExpressions[i].Key = corev1.LabelMetadataName
		}
	}
	return metav1.LabelSelectorAsSelector(s)
}

// MayIsolate reports whether a policy may restrict ingress to a pod of its namespace. Requirements on the labels that
// Calico derives count as met.
func MayIsolate(policy *networkingv1.NetworkPolicy, pod labels.Set) bool {
	if !IsolatesIngress(policy) {
		return false
	}

	selector, err := metav1.LabelSelectorAsSelector(&policy.Spec.PodSelector)
	if err != nil {
		return false
	}

	requirements, _ := selector.Requirements()
	return !slices.ContainsFunc(requirements, func(r labels.Requirement) bool { return !isCalicoPodLabel(r.Key()) && !r.Matches(pod) })
}
