package residency

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ourPrefix matches the prefix of Spillway's keys, and its likely misspellings.
var ourPrefix = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)^spil+way([.][a-z]+)?/`) })

// Mistake is a label or annotation that does not do what its author meant.
type Mistake struct {
	Message string
	// Verb and Change are the kubectl command and the argument that correct it, such as "label" and "key=value".
	Verb, Change string
}

// Lint returns the misspelled and misplaced keys of a Namespace, Secret or ConfigMap, and an unknown value of its label.
// It ignores the objects that Spillway manages.
func Lint(kind Kind, o metav1.Object) (mistakes []Mistake) {
	labels := o.GetLabels()
	annotations := o.GetAnnotations()
	managed := func(key string) bool { return labels[key] != "" }
	if slices.ContainsFunc([]string{v1alpha1.LabelTenant, v1alpha1.LabelOrigin, v1alpha1.LabelVolumeTransfer, v1alpha1.LabelExchange}, managed) ||
		o.GetNamespace() == v1alpha1.SystemNamespace || (kind == Namespace && o.GetName() == v1alpha1.AgentNamespace) {
		return nil
	}

	disable := v1alpha1.LabelOffload + "=" + v1alpha1.OffloadDisabled
	knownLabels := []string{v1alpha1.LabelOffload, v1alpha1.LabelBench, v1alpha1.LabelHandover, v1alpha1.LabelHandoverLink}
	knownAnnotations := []string{v1alpha1.AnnotationHandoverSource}
	effect := "it stays at home"
	usage := "to keep it at home, use the label " + disable
	if kind == Namespace {
		knownLabels = append(knownLabels, v1alpha1.LabelIngressController, v1alpha1.LabelHasPeerSelector)
		knownAnnotations = []string{Annotation, v1alpha1.AnnotationHandover, v1alpha1.AnnotationVirtualNodes}
		effect = "nothing new goes to any peer"
		usage = "restrictions are the label " + v1alpha1.LabelOffload + " and the annotation " + Annotation
	}

	if IsMistyped(o) {
		mistakes = append(mistakes, Mistake{fmt.Sprintf("its label %s has the unknown value %q, so %s; the values are enabled, disabled and services",
			v1alpha1.LabelOffload, labels[v1alpha1.LabelOffload], effect), "label", "--overwrite " + disable})
	}

	check := func(noun, verb string, have map[string]string, known []string) {
		for _, key := range slices.Sorted(maps.Keys(have)) {
			if ourPrefix().MatchString(key) && !slices.Contains(known, key) {
				mistakes = append(mistakes, Mistake{fmt.Sprintf("its %s %s has no effect; %s", noun, key, usage), verb, key + "-"})
			}
		}
	}

	check("label", "label", labels, knownLabels)
	check("annotation", "annotate", annotations, knownAnnotations)
	return mistakes
}

// Describe returns the rule that is in effect for a namespace, in a few words.
func Describe(namespace metav1.Object) string {
	if Check(namespace, &metav1.ObjectMeta{}).Verdict == Invalid {
		return "invalid: nothing new leaves"
	}

	peers := "any peer"
	if selector, found := namespace.GetAnnotations()[Annotation]; found {
		peers = "peers with " + strings.TrimSpace(selector)
	}

	switch namespace.GetLabels()[v1alpha1.LabelOffload] {
	case v1alpha1.OffloadDisabled:
		return "no peer"
	case v1alpha1.OffloadServices:
		return "only Services, " + peers
	}
	return peers
}
