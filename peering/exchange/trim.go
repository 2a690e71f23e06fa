package exchange

import (
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The caches hold all Services and EndpointSlices of the cluster. To save memory they keep only the identity of objects
// in tenant namespaces, and only the relevant annotations of other objects that this package did not create.

func identity(o metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID(), ResourceVersion: o.GetResourceVersion()}
}

func (e *Exchange) trimService(o *corev1.Service) {
	o.ManagedFields = nil
	switch {
	case e.isTenantNamespace(o.Namespace):
		*o = corev1.Service{ObjectMeta: identity(o)}
	case !isImportObject(o):
		o.Annotations = clusterset.SharingAnnotations(o)
	}
}

func (e *Exchange) trimSlice(o *discoveryv1.EndpointSlice) {
	o.ManagedFields = nil
	switch {
	case e.isTenantNamespace(o.Namespace):
		*o = discoveryv1.EndpointSlice{ObjectMeta: identity(o)}
	case o.Labels[v1alpha1.LabelExchange] == "":
		o.Annotations = nil
	}
}
