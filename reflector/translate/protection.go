package translate

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// protectionAnnotation is an annotation of a twin that autoscalers read. An empty value means that it is absent.
type protectionAnnotation struct{ key, value string }

// protectionAnnotations returns the annotations that tell the provider's autoscalers whether they may evict a twin.
// The tenant's terms decide whether the twin keeps the local pod's protection, or is always evictable.
func protectionAnnotations(local *corev1.Pod, env Env) [2]protectionAnnotation {
	safeToEvict := "true"
	doNotDisrupt := ""
	switch env.Terms.Protection {
	case v1alpha1.DisruptionProtectionNone:
	case v1alpha1.DisruptionProtectionAll, v1alpha1.DisruptionProtectionGrowingPools:
		if env.Pool.Grows || env.Terms.Protection == v1alpha1.DisruptionProtectionAll {
			safeToEvict = autoscaler.SafeToEvict(local)
			doNotDisrupt = local.Annotations[autoscaler.AnnotationDoNotDisrupt]
		}
	default:
		if owner := metav1.GetControllerOfNoCopy(local); env.Pool.Grows && owner != nil && owner.Kind == "Job" {
			doNotDisrupt = local.Annotations[autoscaler.AnnotationDoNotDisrupt]
			if local.Annotations[autoscaler.AnnotationSafeToEvict] == "false" {
				safeToEvict = "false"
			}
		}
	}

	return [...]protectionAnnotation{{autoscaler.AnnotationSafeToEvict, safeToEvict}, {autoscaler.AnnotationDoNotDisrupt, doNotDisrupt}}
}

// applyProtection adds protectionAnnotations to a new twin.
func applyProtection(twin, local *corev1.Pod, env Env) {
	for _, a := range protectionAnnotations(local, env) {
		if a.value != "" {
			twin.Annotations[a.key] = a.value
		}
	}
}

// protectionDrift adds the changes of protectionAnnotations to a patch of annotations. It leaves the twin alone while the
// terms are unknown, and while the provider has ended its protection.
func protectionDrift(local, twin *corev1.Pod, env Env, annotations patchMap) patchMap {
	if env.Terms.Protection == "" || metav1.HasLabel(twin.ObjectMeta, v1alpha1.LabelHoldExpired) {
		return annotations
	}

	for _, a := range protectionAnnotations(local, env) {
		switch {
		case twin.Annotations[a.key] == a.value:
		case a.value != "":
			annotations = setKey(annotations, a.key, a.value)
		case a.key == autoscaler.AnnotationSafeToEvict || parseManagedKeys(twin.ManagedFields).hasAnnotation(a.key):
			// do-not-disrupt is removed only if Spillway has set it, because the provider may protect a twin too.
			annotations = setKey(annotations, a.key, nil)
		}
	}

	return annotations
}
