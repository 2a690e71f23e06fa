package cnipolicy

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// adminPolicy is a ClusterNetworkPolicy, an AdminNetworkPolicy or a BaselineAdminNetworkPolicy of Kubernetes.
type adminPolicy struct {
	Spec struct {
		Subject struct {
			Namespaces *metav1.LabelSelector
			Pods       struct{ NamespaceSelector, PodSelector *metav1.LabelSelector }
		}
	}
}

func (p *adminPolicy) selector() selector {
	subject := p.Spec.Subject
	return allOf(
		labelSelector(subject.Namespaces, namespaceLabel),
		labelSelector(subject.Pods.NamespaceSelector, namespaceLabel),
		labelSelector(subject.Pods.PodSelector, podLabel),
	)
}
