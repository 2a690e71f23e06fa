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

// annotationSafeToEvict tells the cluster autoscaler whether a pod may be evicted so that its node can go.
const annotationSafeToEvict = "cluster-autoscaler.kubernetes.io/safe-to-evict"

// defaultGrace is what the API server writes into a pod that does not say how long it may take to end.
const defaultGrace int64 = corev1.DefaultTerminationGracePeriodSeconds

// bindsNodes says whether an annotation tells an autoscaler or a descheduler what to do with a pod's node. Those of home are about
// nodes of home: whether a node of the provider stays is the provider's decision.
func bindsNodes(key string) bool {
	for _, prefix := range [...]string{
		"cluster-autoscaler.kubernetes.io/", "autoscaling.x-k8s.io/", "karpenter.sh/", "descheduler.alpha.kubernetes.io/",
	} {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return false
}

// keepTerms writes the provider's terms into a new twin. They win over what home's policies say: the provider refuses pods that do
// not keep to them.
func keepTerms(twin *corev1.Pod, env Env) {
	terms, spec := env.Terms, &twin.Spec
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
	spec.Tolerations = slices.DeleteFunc(spec.Tolerations, func(t corev1.Toleration) bool { return !tolerable(&t, terms.Taints) })
	twin.Labels[v1alpha1.LabelTerms] = TermsKept
	twin.OwnerReferences = []metav1.OwnerReference{namespaceOwner(env)}
}

// tolerable says whether the provider lets a twin tolerate this: what it lists, and that a node is not well. Twins do without the others:
// they stay off nodes that are kept for somebody else.
func tolerable(t *corev1.Toleration, taints []string) bool {
	switch t.Key {
	case "":
		return false
	case corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable, corev1.TaintNodeMemoryPressure:
		return true
	}
	return slices.Contains(taints, t.Key) || t.Operator != corev1.TolerationOpExists && slices.Contains(taints, t.Key+"="+t.Value)
}

// namespaceOwner makes the twin's own namespace its controller. Without one, `kubectl drain` refuses to evict the twin, and
// autoscalers keep its node. Nothing waits for the twin: the namespace ends its pods anyway.
func namespaceOwner(env Env) metav1.OwnerReference {
	controller, block := true, false
	return metav1.OwnerReference{
		APIVersion: "v1", Kind: "Namespace", Name: env.RemoteNamespace, UID: env.Terms.Namespace,
		Controller: &controller, BlockOwnerDeletion: &block,
	}
}
