package cnipolicy

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// antreaPolicy is Antrea's NetworkPolicy or ClusterNetworkPolicy. Either the policy or each of its rules has targets.
type antreaPolicy struct {
	Spec struct {
		AppliedTo       []antreaTarget
		Ingress, Egress []struct{ AppliedTo []antreaTarget }
	}
}

type antreaTarget struct {
	PodSelector, NamespaceSelector       *metav1.LabelSelector
	NodeSelector, ExternalEntitySelector *metav1.LabelSelector
	ServiceAccount, Service              *struct{ Namespace, Name string }
}

func (p *antreaPolicy) selector() selector {
	targets := p.Spec.AppliedTo
	for _, rule := range slices.Concat(p.Spec.Ingress, p.Spec.Egress) {
		targets = append(targets, rule.AppliedTo...)
	}
	if len(targets) == 0 {
		return constant(maybe)
	}

	var selectors []selector
	for _, t := range targets {
		selectors = append(selectors, t.selector())
	}
	return anyOf(selectors...)
}

// selector resolves neither groups nor Services. A target that names a group has no selectors, and so matches every pod.
func (t antreaTarget) selector() selector {
	switch {
	case t.ServiceAccount != nil:
		return allOf(inNamespace(t.ServiceAccount.Namespace), lookup(serviceAccountName).in("", t.ServiceAccount.Name))
	case t.Service != nil:
		return inNamespace(t.Service.Namespace)
	case t.PodSelector == nil && (t.NodeSelector != nil || t.ExternalEntitySelector != nil):
		return constant(no)
	}
	return allOf(labelSelector(t.NamespaceSelector, namespaceLabel), labelSelector(t.PodSelector, podLabel))
}

func inNamespace(name string) selector {
	if name == "" {
		return constant(maybe)
	}
	return lookup(namespaceLabel).in(corev1.LabelMetadataName, name)
}
