package translate

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// isPlatformLabel reports whether a node label describes the architecture or operating system that an image needs. Such
// labels mean the same in every cluster.
func isPlatformLabel(key string) bool {
	switch key {
	case corev1.LabelArchStable, corev1.LabelOSStable, corev1.LabelWindowsBuild,
		"beta.kubernetes.io/arch", "beta.kubernetes.io/os":
		return true
	}
	return false
}

// appliesInPeer reports whether a node requirement is about the peer's real nodes, so that the twin must keep it. Any
// other requirement served to select the virtual node, and home's scheduler checked it when it bound the pod. NotIn
// and DoesNotExist are kept, except on the hostname and Spillway's labels: the virtual node passes them merely by
// lacking a label that a real node may have.
func appliesInPeer(r corev1.NodeSelectorRequirement, env Env) bool {
	switch {
	case isPlatformLabel(r.Key):
		return true
	case r.Key == corev1.LabelHostname || v1alpha1.IsSpillwayKey(r.Key):
		return false
	case r.Operator == corev1.NodeSelectorOpNotIn || r.Operator == corev1.NodeSelectorOpDoesNotExist:
		return true
	case env.PoolHasLabel == nil:
		return false
	case r.Operator == corev1.NodeSelectorOpIn:
		return env.PoolHasLabel(r.Key, r.Values)
	}

	return env.PoolHasLabel(r.Key, nil)
}

// translateNodeRequirements reduces the node selector and node affinity of spec to what applies in the peer. Apart from
// platform labels, the selector moves into the affinity, where the provider's selector cannot overwrite it.
func translateNodeRequirements(spec *corev1.PodSpec, env Env) {
	if spec.Affinity != nil && spec.Affinity.NodeAffinity != nil {
		node := spec.Affinity.NodeAffinity
		node.RequiredDuringSchedulingIgnoredDuringExecution = requiredInPeer(node.RequiredDuringSchedulingIgnoredDuringExecution, env)
		node.PreferredDuringSchedulingIgnoredDuringExecution = platformPreferences(node.PreferredDuringSchedulingIgnoredDuringExecution)
		if node.RequiredDuringSchedulingIgnoredDuringExecution == nil && node.PreferredDuringSchedulingIgnoredDuringExecution == nil {
			spec.Affinity.NodeAffinity = nil
		}
	}

	for _, key := range slices.Sorted(maps.Keys(spec.NodeSelector)) {
		if isPlatformLabel(key) {
			continue
		}
		r := corev1.NodeSelectorRequirement{Key: key, Operator: corev1.NodeSelectorOpIn, Values: []string{spec.NodeSelector[key]}}
		delete(spec.NodeSelector, key)
		if appliesInPeer(r, env) {
			requireInAllTerms(spec, r)
		}
	}

	if len(spec.NodeSelector) == 0 {
		spec.NodeSelector = nil
	}
}

// requiredInPeer reduces a required node affinity to the requirements that apply in the peer. Terms are ORed, so a
// term with no requirement left allows every node, and the result is nil. A term that the virtual node does not match
// must not have that effect, so such terms are dropped first.
func requiredInPeer(required *corev1.NodeSelector, env Env) *corev1.NodeSelector {
	if required == nil {
		return nil
	}

	terms := slices.DeleteFunc(slices.Clone(required.NodeSelectorTerms), func(t corev1.NodeSelectorTerm) bool { return excludesNode(t, env) })
	if len(terms) == 0 { // the pod was bound, so the virtual node must have labels that Spillway has not set
		terms = required.NodeSelectorTerms
	}

	for i := range terms {
		terms[i].MatchFields = nil
		terms[i].MatchExpressions = slices.DeleteFunc(terms[i].MatchExpressions, func(r corev1.NodeSelectorRequirement) bool { return !appliesInPeer(r, env) })
		if len(terms[i].MatchExpressions) == 0 {
			return nil
		}
	}
	return &corev1.NodeSelector{NodeSelectorTerms: terms}
}

// excludesNode reports whether a term is known not to match the virtual node. It checks only the requirements that the
// twin does not keep, because the provider's scheduler checks the others.
func excludesNode(term corev1.NodeSelectorTerm, env Env) bool {
	if env.NodeLabels == nil {
		return false
	}

	term.MatchExpressions = slices.DeleteFunc(slices.Clone(term.MatchExpressions), func(r corev1.NodeSelectorRequirement) bool {
		return appliesInPeer(r, env) || strings.HasPrefix(r.Key, v1alpha1.LabelMaxPodPrefix)
	})
	if len(term.MatchExpressions)+len(term.MatchFields) == 0 {
		return false
	}

	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: env.NodeName, Labels: env.NodeLabels}}
	matches, _ := nodeaffinity.NewLazyErrorNodeSelector(&corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{term}}).Match(node)
	return !matches
}

// platformPreferences reduces preferred terms to their platform labels. It modifies terms in place.
func platformPreferences(terms []corev1.PreferredSchedulingTerm) (kept []corev1.PreferredSchedulingTerm) {
	for _, t := range terms {
		t.Preference = corev1.NodeSelectorTerm{MatchExpressions: slices.DeleteFunc(t.Preference.MatchExpressions,
			func(r corev1.NodeSelectorRequirement) bool { return !isPlatformLabel(r.Key) })}
		if len(t.Preference.MatchExpressions) > 0 {
			kept = append(kept, t)
		}
	}
	return kept
}

// requireInAllTerms adds a requirement to spec's required node affinity.
func requireInAllTerms(spec *corev1.PodSpec, r corev1.NodeSelectorRequirement) {
	terms := requiredNodeTerms(spec)
	for i := range terms {
		terms[i].MatchExpressions = append(terms[i].MatchExpressions, *r.DeepCopy())
	}
}
