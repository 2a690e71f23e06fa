// Package podaffinity evaluates required inter-pod affinity and anti-affinity as kube-scheduler does. It is pure and
// does not consider nodes.
//
//	terms := podaffinity.Required(pod)
//	matches := terms.MatchAll(other, otherNamespaceLabels)
package podaffinity

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// Term is a parsed corev1.PodAffinityTerm. The API server has already merged matchLabelKeys into the selector.
type Term struct {
	TopologyKey string

	pods, namespaceSelector labels.Selector
	namespaces              []string
	hasNamespaceSelector    bool
}

// Terms are the required terms of one pod.
type Terms []Term

// Required returns the terms of a pod's required affinity.
func Required(pod *corev1.Pod) Terms {
	if a := pod.Spec.Affinity; a != nil && a.PodAffinity != nil {
		return parse(pod, a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution)
	}
	return nil
}

// RequiredAnti returns the terms of a pod's required anti-affinity.
func RequiredAnti(pod *corev1.Pod) Terms {
	if a := pod.Spec.Affinity; a != nil && a.PodAntiAffinity != nil {
		return parse(pod, a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution)
	}
	return nil
}

func parse(pod *corev1.Pod, terms []corev1.PodAffinityTerm) (out Terms) {
	for _, t := range terms {
		term := Term{
			TopologyKey: t.TopologyKey, pods: parseSelector(t.LabelSelector), namespaces: t.Namespaces,
			namespaceSelector: parseSelector(t.NamespaceSelector), hasNamespaceSelector: t.NamespaceSelector != nil,
		}
		if len(t.Namespaces) == 0 && t.NamespaceSelector == nil {
			term.namespaces = []string{pod.Namespace}
		}
		out = append(out, term)
	}

	return out
}

// parseSelector returns a selector that matches nothing if s is nil or invalid.
func parseSelector(s *metav1.LabelSelector) labels.Selector {
	parsed, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return labels.Nothing()
	}
	return parsed
}

// Matches reports whether the term selects a pod whose namespace has these labels.
func (t Term) Matches(pod *corev1.Pod, namespace labels.Set) bool {
	return (slices.Contains(t.namespaces, pod.Namespace) || t.namespaceSelector.Matches(namespace)) &&
		t.pods.Matches(labels.Set(pod.Labels))
}

// CrossNamespace reports whether the term can select pods outside a namespace.
func (t Term) CrossNamespace(namespace string) bool {
	return t.hasNamespaceSelector || slices.ContainsFunc(t.namespaces, func(name string) bool { return name != namespace })
}

// ByLocation reports whether the topology key is the host name, zone or region. A virtual node has none of these labels
// by default.
func (t Term) ByLocation() bool {
	return t.TopologyKey == corev1.LabelHostname || t.TopologyKey == corev1.LabelTopologyZone || t.TopologyKey == corev1.LabelTopologyRegion
}

// MatchAll reports whether there are terms and all of them select a pod. Only such a pod satisfies an affinity.
func (terms Terms) MatchAll(pod *corev1.Pod, namespace labels.Set) bool {
	return len(terms) > 0 && !slices.ContainsFunc(terms, func(t Term) bool { return !t.Matches(pod, namespace) })
}

// NeedsBinding reports whether Spillway has to bind a pod itself, because the scheduler rejects virtual nodes for
// lacking the topology label of its required affinity. It returns false for pods of other schedulers.
func NeedsBinding(pod *corev1.Pod) bool {
	defaultScheduler := pod.Spec.SchedulerName == "" || pod.Spec.SchedulerName == corev1.DefaultSchedulerName
	return defaultScheduler && slices.ContainsFunc(Required(pod), Term.ByLocation)
}

// NeedsGate reports whether a pod needs a scheduling gate because its required affinity may match the pod itself. The
// scheduler ignores pods on nodes without the topology label, so if the whole group is in a peer, it would start a
// second group at home.
func NeedsGate(pod *corev1.Pod) bool {
	return NeedsBinding(pod) && !slices.ContainsFunc(Required(pod), func(t Term) bool { return !t.pods.Matches(labels.Set(pod.Labels)) })
}
