package clusterset

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// Deprecated: Use v1alpha1.ConditionExportEffective.
	ConditionEffective = v1alpha1.ConditionExportEffective
	// Deprecated: Use v1alpha1.AnnotationExportedType.
	AnnotationExportedType = v1alpha1.AnnotationExportedType
	// Deprecated: Use v1alpha1.LabelHostnamesOf.
	LabelHostnamesOf = v1alpha1.LabelHostnamesOf
	// Deprecated: Use v1alpha1.ConditionExportComplete.
	ConditionComplete = v1alpha1.ConditionExportComplete
)

type (
	// Deprecated: Use ClusterExport.
	From = ClusterExport
	// Deprecated: Use ExternalTarget.
	Outside = ExternalTarget
	// Deprecated: Use ClusterSlice.
	SliceFrom = ClusterSlice
)

const (
	// Deprecated: Use MaxEndpoints.
	MostEndpoints = MaxEndpoints
)

var (
	// Deprecated: Use ErrInvalidExport.
	ErrUnsound = ErrInvalidExport
)

// Deprecated: Use IncludesNamespace.
func Exchanged(namespaces []string, namespace string) bool {
	return IncludesNamespace(namespaces, namespace)
}

// Deprecated: Use WithoutLocalFields.
func (e Export) ForOthers() Export { return e.WithoutLocalFields() }

// Deprecated: Use Translate.
func (e Export) Seen(translate func(netip.Addr) (netip.Addr, bool), unreachable bool) Export {
	return e.Translate(translate, unreachable)
}

// Deprecated: Use JoinedSlices.
func (i Import) Usual(service *corev1.Service, own string, local []*discoveryv1.EndpointSlice) []*discoveryv1.EndpointSlice {
	return i.JoinedSlices(service, own, local)
}

// Deprecated: Use MarkNotReady.
func Lost(endpoints []discoveryv1.Endpoint) []discoveryv1.Endpoint { return MarkNotReady(endpoints) }

// Deprecated: Use IsExportedTo.
func MayReach(annotation, peer string) bool { return IsExportedTo(annotation, peer) }

// Deprecated: Use NewExport.
func Of(export *mcs.ServiceExport, service *corev1.Service, endpoints []*discoveryv1.EndpointSlice) (Export, *Refusal) {
	return NewExport(export, service, endpoints)
}

// Deprecated: Use ExternalTargetOf.
func OutsideOf(name string, service *corev1.Service, ingresses []*networkingv1.Ingress) ExternalTarget {
	return ExternalTargetOf(name, service, ingresses)
}

// Deprecated: Use CountReady.
func Ready(all []*discoveryv1.EndpointSlice) int { return CountReady(all) }

// Deprecated: Use CountReadyPods.
func ReadyIn(all []Slice) int { return CountReadyPods(all) }

// Deprecated: Use Validate.
func Sound(e Export) error { return Validate(e) }
