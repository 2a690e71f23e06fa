package pods

import (
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// holdPatch returns a JSON merge patch that makes a local pod tolerate an outage of its virtual node indefinitely. By
// default the taint manager would delete the pod after five minutes, although it keeps running in the peer. The patch
// is nil if the pod already tolerates the outage, or has no such toleration at all. The twin does not get the change
// (see translate.HeldTolerationSeconds), so it is still evicted from failed nodes of the provider.
//
// The API server allows adding tolerations and changing their seconds (ValidatePodUpdate). More seconds are not enough:
// once the node is tainted, the taint manager cancels a scheduled eviction only if the first matching toleration has no
// seconds (processPodOnNode in pkg/controller/tainteviction). So each time-limited toleration gets an unlimited copy in
// front of it.
func holdPatch(local *corev1.Pod) ([]byte, error) {
	var held []corev1.Toleration
	for _, t := range local.Spec.Tolerations {
		unlimited := t
		unlimited.TolerationSeconds = nil
		if isTimeLimited(t) && !slices.Contains(held, unlimited) {
			t.TolerationSeconds = new(translate.HeldTolerationSeconds(*t.TolerationSeconds))
			held = append(held, unlimited)
		}
		held = append(held, t)
	}

	if len(held) == len(local.Spec.Tolerations) {
		return nil, nil
	}
	return json.Marshal(map[string]any{"spec": map[string]any{"tolerations": held}})
}

// isTimeLimited reports whether t tolerates a not-ready or unreachable node for a limited time only.
func isTimeLimited(t corev1.Toleration) bool {
	return t.TolerationSeconds != nil && *t.TolerationSeconds < v1alpha1.HeldSeconds && t.Effect == corev1.TaintEffectNoExecute &&
		(t.Key == corev1.TaintNodeNotReady || t.Key == corev1.TaintNodeUnreachable)
}
