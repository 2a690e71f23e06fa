package translate

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// noScaleUpNode is the name of no node. It shows in twins why they have the requirement of preventScaleUp.
const noScaleUpNode = "no-scale-up.spillway.dev"

// applyPool assigns a new twin to the provider's pool, if there is one.
func applyPool(twin *corev1.Pod, pool Pool) {
	if pool.Name == "" {
		return
	}

	twin.Labels[v1alpha1.LabelPool] = pool.Name
	maps.DeleteFunc(twin.Labels, isKueueKey)
	maps.DeleteFunc(twin.Annotations, isKueueKey)
	for _, taint := range pool.Taints {
		// Without a key, a toleration would match every taint.
		if t := tolerationFor(taint); t.Key != "" && !slices.Contains(twin.Spec.Tolerations, t) {
			twin.Spec.Tolerations = append(twin.Spec.Tolerations, t)
		}
	}

	if !pool.Grows {
		preventScaleUp(&twin.Spec)
	}
}

// isKueueKey reports whether a label or annotation is Kueue's. Twins in a pool lack them, because a Kueue in the peer
// would gate the twin until a queue that exists only at home admits it.
func isKueueKey[V any](key string, _ V) bool { return strings.HasPrefix(key, "kueue.x-k8s.io/") }

// tolerationFor returns the toleration for a taint of the form KEY or KEY=VALUE, with any effect.
func tolerationFor(taint string) corev1.Toleration {
	if key, value, hasValue := strings.Cut(taint, "="); hasValue {
		return corev1.Toleration{Key: key, Operator: corev1.TolerationOpEqual, Value: value}
	}
	return corev1.Toleration{Key: taint, Operator: corev1.TolerationOpExists}
}

// preventScaleUp keeps Karpenter, which ignores priorities, from adding a node for a pending twin. It adds a field
// requirement that every node meets. Karpenter skips pending pods that have one (Provisioner.Validate), and disregards
// it when it simulates moving running pods, so consolidation still works. A label requirement would also apply to that
// simulation, and block the replacement of the twin's node.
func preventScaleUp(spec *corev1.PodSpec) {
	terms := requiredNodeTerms(spec)
	for i := range terms {
		terms[i].MatchFields = []corev1.NodeSelectorRequirement{
			{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpNotIn, Values: []string{noScaleUpNode}},
		}
	}
}

// isScaleUpPrevented reports whether an Event is Karpenter's complaint about preventScaleUp. At home it would hide the
// real cause, which the scheduler's Event has.
func isScaleUpPrevented(e *corev1.Event) bool {
	return e.Reason == "FailedScheduling" && strings.Contains(e.Message, "matchFields is not supported")
}
