package nodepool

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// AnnotationLastAppliedMeta is where virtual-kubelet records the labels and annotations that it has written. It removes
// those that are recorded there and no longer desired.
const AnnotationLastAppliedMeta = "virtual-kubelet.io/last-applied-object-meta"

// NodeOf rebuilds the desired state of a Node that an earlier process wrote. It lacks OwnLabels and Terms.
func NodeOf(node *corev1.Node) Node {
	labels := node.Labels
	var applied struct{ Labels map[string]string }
	if json.Unmarshal([]byte(node.Annotations[AnnotationLastAppliedMeta]), &applied) == nil && applied.Labels != nil {
		labels = applied.Labels // a label of others would be removed once it is no longer desired
	}
	return Node{
		Name: node.Name, Pool: labels[v1alpha1.LabelPool], Labels: labels, LabelsKnown: true, Taints: OwnedTaints(node),
		// Allocatable also has the guards' pod slots, which the peer does not provide.
		Offer: node.Status.Capacity, Info: InfoOf(node),
	}
}

// AsRemoved returns the state in which a node keeps its pods and has no capacity for more.
func (n Node) AsRemoved() Node {
	zero := resource.MustParse("0")
	n.Offer = corev1.ResourceList{corev1.ResourceCPU: zero, corev1.ResourceMemory: zero, corev1.ResourcePods: zero}
	n.Labels = WithoutSizeLabels(n.Labels)
	n.Info = nil
	n.Removed = true
	return n
}

// IsExtraNode reports whether a Node represents one of the further pools of the peer whose own node has that name.
func IsExtraNode(node *corev1.Node, peer, ownNode string) bool {
	return node.Labels[v1alpha1.LabelPeer] == peer && node.Name == ownNode+"."+node.Labels[v1alpha1.LabelPool]
}

// WithoutSizeLabels returns a copy of labels without SizeLabels, which change with the provider's load.
func WithoutSizeLabels(labels map[string]string) map[string]string {
	out := maps.Clone(labels)
	maps.DeleteFunc(out, func(key, _ string) bool { return IsSizeLabel(key) })
	return out
}

// OwnedTaints returns the taints in a Node's AnnotationOwnedTaints.
func OwnedTaints(node *corev1.Node) (taints []corev1.Taint) {
	for s := range strings.FieldsFuncSeq(node.Annotations[v1alpha1.AnnotationOwnedTaints], func(r rune) bool { return r == ',' }) {
		taints = append(taints, ParseTaint(s))
	}
	return taints
}

// MergeTaints replaces the owned taints of a Node with the desired ones, and also returns its AnnotationOwnedTaints.
// Taints of others stay as they are, also where one has the key and effect of a desired taint.
func MergeTaints(existing, owned, desired []corev1.Taint) (taints []corev1.Taint, annotation string) {
	isOwned := func(t corev1.Taint) bool {
		return t.Key == v1alpha1.TaintPool || t.Key == v1alpha1.TaintExhausted || slices.Contains(owned, t)
	}
	taints = slices.DeleteFunc(slices.Clone(existing), func(t corev1.Taint) bool {
		return isOwned(t) && !slices.Contains(desired, t)
	})

	var entries []string
	for _, want := range desired {
		switch i := slices.IndexFunc(taints, func(t corev1.Taint) bool { return t.MatchTaint(&want) }); {
		case i < 0:
			taints = append(taints, want)
		case !isOwned(taints[i]):
			continue
		}
		if want.Effect == corev1.TaintEffectNoSchedule { // the annotation has no effects
			entries = append(entries, strings.TrimSuffix(want.Key+"="+want.Value, "="))
		}
	}

	return taints, strings.Join(entries, ",")
}
