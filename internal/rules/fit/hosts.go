package fit

import (
	"math"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
)

// Hosts returns how many pods with a required anti-affinity by host name a virtual node can run. info may be nil. Home's
// scheduler counts the node as one host if it has a host name, and for host ports always.
func Hosts(node *corev1.Node, info *nodepool.Info) int64 {
	switch _, named := node.Labels[corev1.LabelHostname]; {
	case named || info == nil:
		return 1
	case info.CanGrow():
		return math.MaxInt32
	}
	return int64(info.Nodes)
}

// SelfAntiAffinity returns the required anti-affinity terms that keep a pod off hosts with pods like itself.
func SelfAntiAffinity(pod *corev1.Pod) (out []corev1.PodAffinityTerm) {
	if pod.Spec.Affinity == nil || pod.Spec.Affinity.PodAntiAffinity == nil {
		return nil
	}

	for _, term := range pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
		selector, err := metav1.LabelSelectorAsSelector(term.LabelSelector)
		own := len(term.Namespaces) == 0 || slices.Contains(term.Namespaces, pod.Namespace)
		if term.TopologyKey == corev1.LabelHostname && err == nil && own && selector.Matches(labels.Set(pod.Labels)) {
			out = append(out, term)
		}
	}
	return out
}
