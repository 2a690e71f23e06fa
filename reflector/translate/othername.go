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

// Both clusters may have an object of the same name in each of their namespaces: a pull secret, or the certificate of a mesh. The peer's stays, and
// the twin of home's has another name.

// otherNamePrefix begins the name of a twin whose own name is taken.
const otherNamePrefix = "home-"

// OtherName is what the twin of an object is called where somebody else's has its name.
func OtherName(name string) string {
	other := otherNamePrefix + name
	if len(other) <= validation.DNS1123SubdomainMaxLength {
		return other
	}
	hash := "-" + strconv.FormatUint(hashOf(name), 36)
	return strings.TrimRight(other[:validation.DNS1123SubdomainMaxLength-len(hash)], "-.") + hash
}

// GiveOtherName calls a new twin by its other name.
func GiveOtherName(twin metav1.Object) {
	annotations := twin.GetAnnotations()
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[v1alpha1.AnnotationOriginName] = twin.GetName()
	twin.SetAnnotations(annotations)
	twin.SetName(OtherName(twin.GetName()))
}

// OriginName is the name at home of what a twin is the twin of.
func OriginName(twin metav1.Object) string {
	return cmp.Or(twin.GetAnnotations()[v1alpha1.AnnotationOriginName], twin.GetName())
}

// byOtherNames has a twin name ConfigMaps and Secrets as they are called at the peer. spec is changed in place.
func byOtherNames(spec *corev1.PodSpec, env Env) {
	if env.OtherName != nil {
		env.renaming().ofPod(spec)
	}
}

func (env Env) renaming() references {
	return func(secret bool, name *string, _ *bool) { *name = env.OtherName(secret, *name) }
}
