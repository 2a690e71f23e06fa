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
	// maxNamespaces is the limit of every tenant. With the longest names, a status that lists so many just fits into etcd.
	maxNamespaces = 4000
)

// namespaceLimit returns how many namespaces a tenant may have. One from before an upgrade keeps the highest limit.
func namespaceLimit(share *int32, told *v1alpha1.Tenant) int32 {
	switch {
	case share != nil:
		return min(*share, maxNamespaces)
	case told != nil && (told.MaxNamespaces == 0 || told.MaxNamespaces == maxNamespaces):
		return maxNamespaces
	}
	return defaultMaxNamespaces
}

// requestedNamespaces reads, sorted, what the tenant asks for. The provider trusts nothing the consumer writes: what is
// no name of a namespace is passed over.
func requestedNamespaces(requests *corev1.ConfigMap) []string {
	if requests == nil {
		return nil
	}
	var out []string
	for name := range requests.Data {
		if validNamespace(name) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// neededNamespaces are, sorted, the consumer's names of the namespaces that it is to have here: those it asks for, and of those it has
// all that it did not give back. Pure.
func neededNamespaces(requests *corev1.ConfigMap, have []*corev1.Namespace) []string {
	needed, released := sets.New(requestedNamespaces(requests)...), sets.New[string]()
	if requests != nil {
		released.Insert(strings.Fields(requests.Annotations[v1alpha1.AnnotationReleased])...)
	}
	for _, ns := range have {
		local, isHome := ns.Annotations[v1alpha1.AnnotationOriginNamespace]
		if isHome && ns.DeletionTimestamp == nil && !released.Has(string(ns.UID)) {
			needed.Insert(local)
		}
	}
	return sets.List(needed)
}

// within divides, in order, the namespaces that are needed into those that the tenant may have and those that are too many. It keeps what it has.
// Up to limit terminating namespaces do not count: a tenant can delay their end with finalizers on pods. Pure.
func within(needed []string, have []*corev1.Namespace, limit int32) (may, over []string) {
	there, terminating := activeNames(have), 0
	for _, ns := range have {
		if ns.DeletionTimestamp != nil {
			terminating++
		}
	}
	room := int(limit) - len(there) - max(0, terminating-int(limit))
	for _, local := range needed {
		switch {
		case there[local] != "":
		case room > 0:
			room--
		default:
			over = append(over, local)
			continue
		}
		may = append(may, local)
	}
	return may, over
}

// OverWords say which namespaces the tenant does not get; nothing when it gets all.
func OverWords(over []string, most *int32) string { return asSuffix(overLimitMessage(over, most)) }

// overLimitMessage names the namespaces that the tenant does not get. It is empty if there are none.
func overLimitMessage(over []string, most *int32) string {
	if len(over) == 0 || most == nil {
		return ""
	}
	const named = 3
	list := strings.Join(over[:min(len(over), named)], ", ")
	if more := len(over) - named; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("the tenant does not get %s: it may have %d namespaces (share.maxNamespaces)", list, *most)
}
