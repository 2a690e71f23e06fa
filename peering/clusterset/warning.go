package clusterset

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Reasons of a Warning. They are also the reasons of its Event.
const (
	// ReasonUnsupportedValue means that an annotation or label has a value that Spillway cannot honour.
	ReasonUnsupportedValue = "UnsupportedValue"
	// ReasonUnknownPeer means that spillway.dev/export-to names no Peering that exchanges the namespace.
	ReasonUnknownPeer = "UnknownPeer"
	// ReasonTrafficPolicyLocal means that internalTrafficPolicy: Local keeps traffic from other clusters' endpoints. It
	// is also a reason of a ServiceImport's condition Ready.
	ReasonTrafficPolicyLocal = "InternalTrafficPolicyLocal"
	// ReasonPortNotExported means that other clusters serve no port of that number for a joined Service.
	ReasonPortNotExported = "PortNotExported"
	// ReasonImportFailed means that the objects of an import cannot be written.
	ReasonImportFailed = "ImportFailed"
)

// Further reasons for which a ServiceImport's condition Ready is False.
const (
	// ReasonExportersUnreachable means that the tunnel to every exporting cluster is down.
	ReasonExportersUnreachable = "ExportersUnreachable"
	// ReasonNoReadyEndpoints means that no exporting cluster has a ready endpoint for a port of the import.
	ReasonNoReadyEndpoints = "NoReadyEndpoints"
)

// Warning reports a setting that does not have the effect that its author expects.
type Warning struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// NodeLocal reports whether kube-proxy sends the traffic of an import only to endpoints on the client's node.
func NodeLocal(spec mcs.ServiceImportSpec) bool {
	return spec.Type != mcs.Headless && ptr.Deref(spec.InternalTrafficPolicy, "") == corev1.ServiceInternalTrafficPolicyLocal
}

// TrafficPolicyLocalMessage explains the consequence of NodeLocal.
const TrafficPolicyLocalMessage = "the oldest export has internalTrafficPolicy: Local, so clients reach only pods on their own node, " +
	"and none in another cluster: set internalTrafficPolicy: Cluster on the exported Service"

// ExportWarnings checks a ServiceExport against the import that results from it. peers are the Peerings that exchange
// the Services of its namespace.
func ExportWarnings(export *mcs.ServiceExport, imported mcs.ServiceImportSpec, peers []string) []Warning {
	var out []Warning
	unknown := slices.DeleteFunc(splitList(export.Annotations[v1alpha1.AnnotationExportTo]),
		func(name string) bool { return slices.Contains(peers, name) })
	if len(unknown) > 0 {
		advice := "list the namespace in spec.services.namespaces of a Peering"
		if len(peers) > 0 {
			advice = "choose from " + abbreviate(strings.Join(peers, ", "))
		}
		out = append(out, Warning{ReasonUnknownPeer,
			fmt.Sprintf("the annotation %s names %q, but no Peering of that name exchanges the Services of namespace %s: %s",
				v1alpha1.AnnotationExportTo, abbreviate(strings.Join(unknown, ", ")), export.Namespace, advice)})
	}

	if export.Annotations[v1alpha1.AnnotationDNSProperties] != "" && len(splitList(export.Annotations[v1alpha1.AnnotationDNSName])) == 0 {
		out = append(out, Warning{ReasonUnsupportedValue, fmt.Sprintf("the annotation %s has no effect without a public name: set %s",
			v1alpha1.AnnotationDNSProperties, v1alpha1.AnnotationDNSName)})
	}
	if NodeLocal(imported) {
		out = append(out, Warning{ReasonTrafficPolicyLocal, TrafficPolicyLocalMessage})
	}
	return out
}

// ServiceWarnings checks the annotations and labels that SharingOf reads. service may be nil.
func ServiceWarnings(service *corev1.Service) []Warning {
	sharing, warnings := parseSharing(service)
	switch {
	case sharing.Join == "":
	case service.Spec.Type == corev1.ServiceTypeExternalName:
		warnings = append(warnings, Warning{ReasonUnsupportedValue,
			"a Service of type ExternalName cannot route to other clusters: change its type, or remove the annotation or label that joins it"})
	case JoinsNodeLocal(service):
		warnings = append(warnings, Warning{ReasonTrafficPolicyLocal,
			"the Service has internalTrafficPolicy: Local, so it does not route to other clusters: set internalTrafficPolicy: Cluster"})
	}

	return warnings
}

// JoinsNodeLocal reports whether a Service asks to be joined while kube-proxy uses only its node-local endpoints.
func JoinsNodeLocal(service *corev1.Service) bool {
	return SharingOf(service).Join != "" && service.Spec.ClusterIP != corev1.ClusterIPNone &&
		ptr.Deref(service.Spec.InternalTrafficPolicy, "") == corev1.ServiceInternalTrafficPolicyLocal
}

// JoinWarnings reports the ports of a joined Service for which no other cluster has endpoints, although some have
// endpoints for other ports. own is the name of this cluster.
func (i Import) JoinWarnings(service *corev1.Service, own string) []Warning {
	remote := slices.DeleteFunc(i.remoteSlices(own), func(s ClusterSlice) bool { return len(s.Ports) == 0 })
	if SharingOf(service).Join == "" || len(remote) == 0 || service.Spec.ClusterIP == corev1.ClusterIPNone {
		return nil
	}

	var missing []string
	for _, p := range service.Spec.Ports {
		if !slices.ContainsFunc(remote,
			func(s ClusterSlice) bool { return len(joinedPorts(s.Ports, i.Spec.Ports, []corev1.ServicePort{p})) > 0 }) {
			missing = append(missing, numberText(servicePort(p)))
		}
	}

	if len(missing) == 0 {
		return nil
	}

	return []Warning{{ReasonPortNotExported, fmt.Sprintf("no other cluster serves port %s, so it is routed only to this cluster: "+
		"use the same protocol and port number in all clusters", abbreviate(strings.Join(missing, ", ")))}}
}
