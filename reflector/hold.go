package reflector

import (
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// holdPatch makes the local pod tolerate the outage of its virtual node for as long as it takes (translate.Held, which does
// not travel: the twin goes on leaving nodes of the provider that fail). The default admission
// gives every pod five minutes; after that the taint manager would delete it, although it runs on in the peer. The API
// server lets a pod that runs get more tolerations and other seconds (core/v1 ValidatePodUpdate). JSON merge patch; nil
// when the pod already tolerates it, or when its author chose otherwise by leaving the toleration out.
//
// More seconds alone are not enough: once the node has its taint, the taint manager keeps the time that it has set for a pod. It drops that only if
// the first toleration that matches has no seconds (processPodOnNode in pkg/controller/tainteviction). So each limited toleration gets a
// copy without seconds in front of it.
func holdPatch(local *corev1.Pod) ([]byte, error) {
	var held []corev1.Toleration
	for _, t := range local.Spec.Tolerations {
		endless := t
		endless.TolerationSeconds = nil
		if limited(t) && !slices.Contains(held, endless) {
			t.TolerationSeconds = new(translate.Held(*t.TolerationSeconds))
			held = append(held, endless)
		}
		held = append(held, t)
	}
	if len(held) == len(local.Spec.Tolerations) {
		return nil, nil
	}
	return json.Marshal(map[string]any{"spec": map[string]any{"tolerations": held}})
}

// limited says that a pod leaves a node that does not answer after some time.
func limited(t corev1.Toleration) bool {
	return t.TolerationSeconds != nil && *t.TolerationSeconds < translate.HeldSeconds && t.Effect == corev1.TaintEffectNoExecute &&
		(t.Key == corev1.TaintNodeNotReady || t.Key == corev1.TaintNodeUnreachable)
}
