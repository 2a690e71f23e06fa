package translate

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// defaultGrace is the API server's default for terminationGracePeriodSeconds.
const defaultGrace int64 = corev1.DefaultTerminationGracePeriodSeconds

// isAutoscalerAnnotation reports whether an annotation controls a node autoscaler or the descheduler. These are not
// reflected as they are, because the provider decides whether they may keep its nodes; see applyProtection.
func isAutoscalerAnnotation(key string) bool {
	for _, prefix := range [...]string{
		"cluster-autoscaler.kubernetes.io/", "autoscaling.x-k8s.io/", "karpenter.sh/", "descheduler.alpha.kubernetes.io/",
	} {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return false
}

// applyTerms applies the provider's terms to a new twin. They override policies at home, because the provider rejects
// pods that violate them.
func applyTerms(twin *corev1.Pod, env Env) {
	terms := env.Terms
	spec := &twin.Spec
	spec.PriorityClassName = terms.PriorityClass
	if len(terms.Nodes) > 0 {
		if spec.NodeSelector == nil {
			spec.NodeSelector = make(map[string]string, len(terms.Nodes))
		}
		maps.Copy(spec.NodeSelector, terms.Nodes)
	}

	grace := ptr.Deref(spec.TerminationGracePeriodSeconds, defaultGrace)
	if terms.Grace > 0 && grace > terms.Grace {
		grace = terms.Grace
		spec.TerminationGracePeriodSeconds = &grace
	}
	if terms.Namespace == "" {
		return
	}

	spec.Tolerations = slices.DeleteFunc(spec.Tolerations, func(t corev1.Toleration) bool { return !isAllowedToleration(&t, terms.Taints) })
	twin.Labels[v1alpha1.LabelTerms] = v1alpha1.TermsKept
	twin.OwnerReferences = []metav1.OwnerReference{namespaceOwner(env)}
}

// isAllowedToleration reports whether the provider allows a toleration: one for a listed taint, or for a not-ready,
// unreachable or memory-pressure node. Others are dropped, which keeps twins off reserved nodes.
func isAllowedToleration(t *corev1.Toleration, taints []string) bool {
	switch t.Key {
	case "":
		return false
	case corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable, corev1.TaintNodeMemoryPressure:
		return true
	}
	return slices.Contains(taints, t.Key) || (t.Operator != corev1.TolerationOpExists && slices.Contains(taints, t.Key+"="+t.Value))
}

// namespaceOwner returns a controller reference to the twin's namespace. Without a controller, `kubectl drain` refuses
// to evict the twin and autoscalers keep its node. It does not block owner deletion, because deleting a namespace
// terminates its pods anyway.
func namespaceOwner(env Env) metav1.OwnerReference {
	controller := true
	block := false
	return metav1.OwnerReference{
		APIVersion: "v1", Kind: "Namespace", Name: env.RemoteNamespace, UID: env.Terms.Namespace,
		Controller: &controller, BlockOwnerDeletion: &block,
	}
}
