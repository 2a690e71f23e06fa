package translate

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The scheduler at home has already applied a pod's scheduling constraints, to home's nodes and labels, when it chose
// the virtual node. A twin keeps only the constraints that mean the same in the peer: requirements on the labels of
// the peer's nodes (see nodeaffinity.go), and which twins share a node. Pod affinities over zones and regions become
// preferences, so that they cannot block a twin. All others are dropped. applyTerms then adds the provider's constraints.

// defaultTolerationSeconds is the value that the DefaultTolerationSeconds admission plugin sets.
const defaultTolerationSeconds = 300

// reflectedTolerations keeps only the user's not-ready and unreachable tolerations, with their original
// tolerationSeconds. Other tolerations are for taints at home, and could admit the twin to unrelated nodes in the peer,
// such as dedicated database nodes. It modifies list in place.
func reflectedTolerations(list []corev1.Toleration) []corev1.Toleration {
	list = dropHoldTolerations(list)
	for i := range list {
		if t := &list[i]; t.TolerationSeconds != nil && *t.TolerationSeconds > v1alpha1.HeldSeconds {
			t.TolerationSeconds = new(*t.TolerationSeconds - v1alpha1.HeldSeconds)
		}
	}

	list = slices.DeleteFunc(list, func(t corev1.Toleration) bool { return !isReflectedToleration(&t) })
	if len(list) == 0 {
		return nil
	}
	return list
}

// dropHoldTolerations removes the unlimited toleration that Spillway inserts before each held one (see
// HeldTolerationSeconds). It modifies list in place.
func dropHoldTolerations(list []corev1.Toleration) []corev1.Toleration {
	for i := len(list) - 2; i >= 0; i-- {
		next := &list[i+1]
		if list[i].TolerationSeconds == nil && list[i].MatchToleration(next) && next.TolerationSeconds != nil &&
			*next.TolerationSeconds >= v1alpha1.HeldSeconds {
			list = slices.Delete(list, i, i+1)
		}
	}
	return list
}

// HeldTolerationSeconds returns the tolerationSeconds that holds a pod on an unavailable virtual node indefinitely. The
// user's value is encoded as the excess over v1alpha1.HeldSeconds (100 years), so that the twin can still get it.
func HeldTolerationSeconds(seconds int64) int64 {
	if seconds == defaultTolerationSeconds {
		return v1alpha1.HeldSeconds
	}
	return v1alpha1.HeldSeconds + seconds
}

// isReflectedToleration reports whether t is a not-ready or unreachable toleration other than the default that
// admission added at home. The provider's admission adds its own default.
func isReflectedToleration(t *corev1.Toleration) bool {
	if t.Key != corev1.TaintNodeNotReady && t.Key != corev1.TaintNodeUnreachable {
		return false
	}
	if t.Operator != corev1.TolerationOpExists || t.Effect != corev1.TaintEffectNoExecute || t.TolerationSeconds == nil {
		return true
	}
	return *t.TolerationSeconds != defaultTolerationSeconds && *t.TolerationSeconds != v1alpha1.HeldSeconds
}

// toleratesAll reports whether the tolerations would admit a pod to every virtual node of the provider.
func toleratesAll(list []corev1.Toleration) bool {
	return slices.ContainsFunc(list, func(t corev1.Toleration) bool {
		return t.Key == "" && t.Operator == corev1.TolerationOpExists &&
			(t.Effect == "" || t.Effect == corev1.TaintEffectNoSchedule)
	})
}

// twinAffinity returns the twin's affinity. spec is the twin's spec, which still has a copy of local's pod affinity; that
// copy is modified in place.
func twinAffinity(local *corev1.Pod, spec *corev1.PodSpec) *corev1.Affinity {
	affinity := spec.Affinity
	if affinity == nil {
		affinity = &corev1.Affinity{}
	}

	if a := affinity.PodAffinity; a != nil {
		hard, soft := translateAffinityTerms(local, a.RequiredDuringSchedulingIgnoredDuringExecution,
			a.PreferredDuringSchedulingIgnoredDuringExecution)
		affinity.PodAffinity = nil
		if len(hard)+len(soft) > 0 {
			affinity.PodAffinity = &corev1.PodAffinity{
				RequiredDuringSchedulingIgnoredDuringExecution:  hard,
				PreferredDuringSchedulingIgnoredDuringExecution: soft,
			}
		}
	}

	if a := affinity.PodAntiAffinity; a != nil {
		hard, soft := translateAffinityTerms(local, a.RequiredDuringSchedulingIgnoredDuringExecution,
			a.PreferredDuringSchedulingIgnoredDuringExecution)
		affinity.PodAntiAffinity = nil
		if len(hard)+len(soft) > 0 {
			affinity.PodAntiAffinity = &corev1.PodAntiAffinity{
				RequiredDuringSchedulingIgnoredDuringExecution:  hard,
				PreferredDuringSchedulingIgnoredDuringExecution: soft,
			}
		}
	}

	if *affinity == (corev1.Affinity{}) {
		return nil
	}
	return affinity
}

// keepOffVirtualNodes restricts a twin that tolerates every taint to real nodes. Otherwise two clusters that peer in
// both directions could offload it to each other endlessly.
func keepOffVirtualNodes(spec *corev1.PodSpec) {
	requireInAllTerms(spec, corev1.NodeSelectorRequirement{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpDoesNotExist})
}

// requiredNodeTerms returns the terms of spec's required node affinity, after adding an empty one if there is none. The
// caller must add a requirement to each.
func requiredNodeTerms(spec *corev1.PodSpec) []corev1.NodeSelectorTerm {
	if spec.Affinity == nil {
		spec.Affinity = &corev1.Affinity{}
	}
	if spec.Affinity.NodeAffinity == nil {
		spec.Affinity.NodeAffinity = &corev1.NodeAffinity{}
	}

	required := spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	if required == nil || len(required.NodeSelectorTerms) == 0 {
		required = &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{}}}
		spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution = required
	}
	return required.NodeSelectorTerms
}

// translateAffinityTerms returns the pod affinity or anti-affinity terms that apply in the peer. It modifies the terms
// in place.
func translateAffinityTerms(local *corev1.Pod, hard []corev1.PodAffinityTerm, soft []corev1.WeightedPodAffinityTerm) (
	[]corev1.PodAffinityTerm, []corev1.WeightedPodAffinityTerm,
) {
	var keepHard []corev1.PodAffinityTerm
	var keepSoft []corev1.WeightedPodAffinityTerm
	for i := range hard {
		switch {
		case !translateAffinityTerm(local, &hard[i]):
		case hard[i].TopologyKey == corev1.LabelHostname:
			keepHard = append(keepHard, hard[i])
		default:
			keepSoft = append(keepSoft, corev1.WeightedPodAffinityTerm{Weight: 100, PodAffinityTerm: hard[i]})
		}
	}

	for i := range soft {
		if translateAffinityTerm(local, &soft[i].PodAffinityTerm) {
			keepSoft = append(keepSoft, soft[i])
		}
	}
	return keepHard, keepSoft
}

// translateAffinityTerm reports whether a term applies in the peer, which requires a well-known topology key and no
// namespace other than the pod's. If so, it removes the namespace names and merges the label keys into the selector.
func translateAffinityTerm(local *corev1.Pod, term *corev1.PodAffinityTerm) bool {
	if !isWellKnownTopologyKey(term.TopologyKey) || term.NamespaceSelector != nil {
		return false
	}

	for _, namespace := range term.Namespaces {
		if namespace != local.Namespace {
			return false
		}
	}

	term.Namespaces = nil
	mergeLabelKeys(term.LabelSelector, term.MatchLabelKeys, metav1.LabelSelectorOpIn, local.Labels)
	mergeLabelKeys(term.LabelSelector, term.MismatchLabelKeys, metav1.LabelSelectorOpNotIn, local.Labels)
	term.MatchLabelKeys = nil
	term.MismatchLabelKeys = nil
	return true
}

// isWellKnownTopologyKey reports whether nodes in every cluster have the label.
func isWellKnownTopologyKey(key string) bool {
	switch key {
	case corev1.LabelHostname, corev1.LabelTopologyZone, corev1.LabelTopologyRegion:
		return true
	}
	return false
}

// mergeLabelKeys adds the pod's values for matchLabelKeys or mismatchLabelKeys to the selector, unless the API server
// at home has already done so. The API rejects a new pod that has a key in both places.
func mergeLabelKeys(selector *metav1.LabelSelector, keys []string, op metav1.LabelSelectorOperator, labels map[string]string) {
	if selector == nil {
		return
	}

	for _, key := range keys {
		value, known := labels[key]
		merged := slices.ContainsFunc(selector.MatchExpressions, func(r metav1.LabelSelectorRequirement) bool {
			return r.Key == key && r.Operator == op && slices.Equal(r.Values, []string{value})
		})
		if known && !merged {
			selector.MatchExpressions = append(selector.MatchExpressions,
				metav1.LabelSelectorRequirement{Key: key, Operator: op, Values: []string{value}})
		}
	}
}

// softSpreadConstraints keeps the constraints on hosts, zones and regions, as ScheduleAnyway. DoNotSchedule would count
// nodes that the scheduler at home has not seen, and could leave a twin Pending forever. It modifies list in place.
func softSpreadConstraints(local *corev1.Pod, list []corev1.TopologySpreadConstraint) []corev1.TopologySpreadConstraint {
	var keep []corev1.TopologySpreadConstraint
	for i := range list {
		c := list[i]
		duplicate := slices.ContainsFunc(keep, func(k corev1.TopologySpreadConstraint) bool { return k.TopologyKey == c.TopologyKey })
		if !isWellKnownTopologyKey(c.TopologyKey) || duplicate { // the API allows one ScheduleAnyway constraint per key
			continue
		}

		c.WhenUnsatisfiable = corev1.ScheduleAnyway
		c.MinDomains = nil // valid only with DoNotSchedule
		mergeLabelKeys(c.LabelSelector, c.MatchLabelKeys, metav1.LabelSelectorOpIn, local.Labels)
		c.MatchLabelKeys = nil
		keep = append(keep, c)
	}

	return keep
}
