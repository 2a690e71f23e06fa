package residency

import (
	"errors"
	"fmt"
	"regexp"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Annotation on a namespace holds its data residency rule.
const Annotation = v1alpha1.AnnotationPeerSelector

// MaxSelectorBytes limits the length of a selector.
const MaxSelectorBytes = 1024

const (
	name        = `[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?`
	key         = `([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?` + name
	requirement = ` *(! *` + key + `|` + key + `( *(=|==|!=) *` + name + `| +(in|notin) *[(] *` + name + `( *, *` + name + `)* *[)])?) *`

	// Pattern matches valid selectors: the syntax of kubectl's --selector, without empty values, < and >. The chart's
	// admission policies use the same expression, so both accept the same selectors.
	Pattern = `^` + requirement + `(,` + requirement + `)*$`
)

var pattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(Pattern) })

// Verdict is the result of evaluating a namespace's rule for a peer.
type Verdict int

const (
	// Allowed means that the namespace has no rule, or that its selector matches the Peering.
	Allowed Verdict = iota
	// Excluded means that the selector does not match.
	Excluded
	// Invalid means that the rule cannot be evaluated. Nothing new goes to the peer, and nothing is removed from it.
	Invalid
)

// Rule is a Verdict with its explanation. The zero value allows the peer.
type Rule struct {
	Verdict Verdict
	// Message says why the peer is not allowed, and what to do.
	Message string
	// Mistyped is true if the rule is Invalid only because of the namespace's label. A pod whose volume is in the peer
	// may then still run there.
	Mistyped bool
}

// Parse parses the value of Annotation.
func Parse(selector string) (labels.Selector, error) {
	if len(selector) > MaxSelectorBytes {
		return nil, fmt.Errorf("it has more than %d bytes", MaxSelectorBytes)
	}
	if !pattern().MatchString(selector) {
		return nil, errors.New("it is not a label selector such as region=eu,tier in (gold,silver)")
	}
	return labels.Parse(selector)
}

// Check evaluates the rule of a namespace against the labels of a Peering.
func Check(namespace, peering metav1.Object) Rule {
	if text, found := namespace.GetAnnotations()[Annotation]; found {
		selector, err := Parse(text)
		if err != nil {
			return Rule{Verdict: Invalid, Message: fmt.Sprintf("annotation %s of namespace %s is invalid, so nothing new goes to any peer: %v",
				Annotation, namespace.GetName(), err)}
		}
		if !selector.Matches(labels.Set(peering.GetLabels())) {
			return Rule{Verdict: Excluded, Message: fmt.Sprintf(
				"namespace %s may not use peer %s: the labels of the Peering do not match its annotation %s=%q",
				namespace.GetName(), peering.GetName(), Annotation, text)}
		}
	}

	if IsMistyped(namespace) {
		return Rule{Verdict: Invalid, Mistyped: true, Message: fmt.Sprintf(
			"label %s of namespace %s has the unknown value %q, so nothing new goes to any peer: use enabled, disabled or services",
			v1alpha1.LabelOffload, namespace.GetName(), namespace.GetLabels()[v1alpha1.LabelOffload])}
	}
	return Rule{}
}

// IsMistyped reports whether an object has an unknown value of v1alpha1.LabelOffload.
func IsMistyped(o metav1.Object) bool {
	return Disabled(o) && o.GetLabels()[v1alpha1.LabelOffload] != v1alpha1.OffloadDisabled
}

// Disabled reports whether a Secret or ConfigMap is labelled to stay at home. An unknown label value counts as
// disabled, so that a typo sends no data to a peer. The values that open a namespace do not, because tools such as
// Kustomize copy a namespace's labels to its objects.
func Disabled(o metav1.Object) bool {
	value, labelled := o.GetLabels()[v1alpha1.LabelOffload]
	return labelled && value != v1alpha1.OffloadEnabled && value != v1alpha1.OffloadServices
}

// DisabledSelector is the label selector of the objects for which Disabled is true.
const DisabledSelector = v1alpha1.LabelOffload + "," + v1alpha1.LabelOffload + " notin (" + v1alpha1.OffloadEnabled + "," +
	v1alpha1.OffloadServices + ")"

// DisabledLabels returns a label set for which Disabled is true.
func DisabledLabels() map[string]string {
	return map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadDisabled}
}

// DisabledInUse is the Violation message for disabled objects that running pods use.
const DisabledInUse = "running pods use a Secret or ConfigMap with the label " + v1alpha1.LabelOffload + "=" + v1alpha1.OffloadDisabled

// DisabledMessage explains why a pod that needs a disabled object stays at home.
func DisabledMessage(kind Kind, name string) string {
	return fmt.Sprintf("this pod needs %s %s, which may not leave the cluster: it has the label %s=%s, or an unknown value of it",
		kind, name, v1alpha1.LabelOffload, v1alpha1.OffloadDisabled)
}
