package peerings

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
)

// UncheckedRule returns the warning for a user who may not list Peerings that the namespace's data residency rule was
// not checked. It returns "" if namespace is nil or has no rule.
func UncheckedRule(namespace *corev1.Namespace) string {
	if namespace == nil {
		return ""
	}
	selector, found := namespace.Annotations[residency.Annotation]
	if !found {
		return ""
	}
	return fmt.Sprintf("Namespace %s may use only peers that match its annotation %s=%q; you may not list Peerings, so this was not checked",
		namespace.Name, residency.Annotation, selector)
}
