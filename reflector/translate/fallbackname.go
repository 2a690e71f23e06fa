package translate

import (
	"cmp"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Both clusters may have an object with the same name in every namespace, such as a pull secret or a service mesh's
// certificate. The peer's object is left alone, and the twin gets a fallback name.

const fallbackNamePrefix = "home-"

// FallbackName returns the name that a twin gets if an unrelated object in the peer already has its name.
func FallbackName(name string) string {
	fallback := fallbackNamePrefix + name
	if len(fallback) <= validation.DNS1123SubdomainMaxLength {
		return fallback
	}
	hash := "-" + strconv.FormatUint(hashOf(name), 36)
	return strings.TrimRight(fallback[:validation.DNS1123SubdomainMaxLength-len(hash)], "-.") + hash
}

// SetFallbackName renames a new twin to its fallback name and records the original name in an annotation.
func SetFallbackName(twin metav1.Object) {
	annotations := twin.GetAnnotations()
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[v1alpha1.AnnotationOriginName] = twin.GetName()
	twin.SetAnnotations(annotations)
	twin.SetName(FallbackName(twin.GetName()))
}

// OriginName returns the name of a twin's local object.
func OriginName(twin metav1.Object) string {
	return cmp.Or(twin.GetAnnotations()[v1alpha1.AnnotationOriginName], twin.GetName())
}

// renameReferences makes spec refer to ConfigMaps and Secrets by their names in the peer. It modifies spec in place.
func renameReferences(spec *corev1.PodSpec, env Env) {
	if env.OtherName != nil {
		env.referenceRenamer().visitPod(spec)
	}
}

func (env Env) referenceRenamer() referenceVisitor {
	return func(secret bool, name *string, _ *bool) { *name = env.OtherName(secret, *name) }
}
