package tenant

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// defaultMaxNamespaces is the limit of a new tenant whose share has none.
	defaultMaxNamespaces = 1000
	// maxNamespaces is the hard limit for every tenant. With the longest names, a status that lists this many just fits
	// into etcd.
	maxNamespaces = 4000
)

// namespaceLimit returns how many namespaces a tenant may have. A tenant that predates the default keeps the hard
// limit.
func namespaceLimit(share *int32, previous *v1alpha1.Tenant) int32 {
	switch {
	case share != nil:
		return min(*share, maxNamespaces)
	case previous != nil && (previous.MaxNamespaces == 0 || previous.MaxNamespaces == maxNamespaces):
		return maxNamespaces
	}
	return defaultMaxNamespaces
}

// requestedNamespaces returns the sorted names that the tenant requests. The consumer is not trusted, so invalid names
// are skipped.
func requestedNamespaces(requests *corev1.ConfigMap) []string {
	if requests == nil {
		return nil
	}

	var out []string
	for name := range requests.Data {
		if isValidNamespace(name) {
			out = append(out, name)
		}
	}

	slices.Sort(out)
	return out
}

// neededNamespaces returns the sorted home names of the namespaces that the tenant should have: the requested ones, and
// existing ones that it has not released.
func neededNamespaces(requests *corev1.ConfigMap, existing []*corev1.Namespace) []string {
	needed := sets.New(requestedNamespaces(requests)...)
	released := sets.New[string]()
	if requests != nil {
		released.Insert(strings.Fields(requests.Annotations[v1alpha1.AnnotationReleased])...)
	}

	for _, ns := range existing {
		homeName, hasOrigin := ns.Annotations[v1alpha1.AnnotationOriginNamespace]
		if hasOrigin && ns.DeletionTimestamp == nil && !released.Has(string(ns.UID)) {
			needed.Insert(homeName)
		}
	}
	return sets.List(needed)
}

// applyNamespaceLimit splits the needed namespaces, in order, into those within the limit and those over it. Existing
// namespaces are always allowed. Terminating namespaces count only beyond the first limit of them, which bounds how
// many a tenant can pile up with finalizers on pods.
func applyNamespaceLimit(needed []string, existing []*corev1.Namespace, limit int32) (allowed, over []string) {
	active := activeNames(existing)
	terminating := 0
	for _, ns := range existing {
		if ns.DeletionTimestamp != nil {
			terminating++
		}
	}

	remaining := int(limit) - len(active) - max(0, terminating-int(limit))
	for _, homeName := range needed {
		switch {
		case active[homeName] != "":
		case remaining > 0:
			remaining--
		default:
			over = append(over, homeName)
			continue
		}
		allowed = append(allowed, homeName)
	}

	return allowed, over
}

// OverLimitSuffix returns a suffix for a condition message that names the namespaces over the limit, or "" if there are
// none.
func OverLimitSuffix(over []string, limit *int32) string {
	return asSuffix(overLimitMessage(over, limit))
}

// overLimitMessage names the namespaces that the tenant does not get. It is empty if there are none.
func overLimitMessage(over []string, limit *int32) string {
	if len(over) == 0 || limit == nil {
		return ""
	}
	const maxNames = 3
	list := strings.Join(over[:min(len(over), maxNames)], ", ")
	if more := len(over) - maxNames; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("the tenant does not get %s: it may have %d namespaces (share.maxNamespaces)", list, *limit)
}
