package tenant

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// If a tenant has a single namespace, as most do, its ResourceQuota enforces the share exactly, and the share webhook
// is not called for its pods.

// hasSoleNamespace reports whether a tenant has at most one namespace, counting those that are about to be created and
// those retained for their PVCs.
func hasSoleNamespace(wanted []string, existing []*corev1.Namespace) bool {
	all := sets.New(wanted...)
	for _, ns := range existing {
		if homeName, hasOrigin := ns.Annotations[v1alpha1.AnnotationOriginNamespace]; hasOrigin {
			all.Insert(homeName)
		}
	}
	return all.Len() <= 1
}
