package clusterset

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
)

// Domain is the DNS domain of exported Services in every cluster.
const Domain = "clusterset.local"

// Export describes a Service that one cluster exports. Clusters exchange it as JSON, also with released versions, so
// fields can only be added.
type Export struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Created is the creation time of the ServiceExport. The oldest export wins conflicts.
	Created metav1.Time `json:"created"`
	// Labels and Annotations are the ServiceExport's exportedLabels and exportedAnnotations.
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`

	Type                  mcs.ServiceImportType                `json:"type"`
	Ports                 []mcs.ServicePort                    `json:"ports,omitempty"`
	IPFamilies            []corev1.IPFamily                    `json:"ipFamilies,omitempty"`
	SessionAffinity       corev1.ServiceAffinity               `json:"sessionAffinity,omitempty"`
	SessionAffinityConfig *corev1.SessionAffinityConfig        `json:"sessionAffinityConfig,omitempty"`
	InternalTrafficPolicy *corev1.ServiceInternalTrafficPolicy `json:"internalTrafficPolicy,omitempty"`
	TrafficDistribution   *string                              `json:"trafficDistribution,omitempty"`

	Slices []Slice `json:"slices,omitempty"`

	// Public is the number of ready endpoints if the Service has a public DNS name. Other clusters cannot count them in
	// Slices, because offloaded pods are reachable only through their home cluster.
	Public int `json:"public,omitempty"`
}

// Slice is an EndpointSlice of an exported Service. It has the exporting cluster's addresses until Export.Translate is
// applied.
type Slice struct {
	Name        string                     `json:"name"`
	AddressType discoveryv1.AddressType    `json:"addressType"`
	Ports       []discoveryv1.EndpointPort `json:"ports,omitempty"`
	Endpoints   []discoveryv1.Endpoint     `json:"endpoints,omitempty"`
	// Origins maps each translated address to the address in the exporting cluster.
	Origins map[string]string `json:"-"`
}

// ClusterExport is an Export with its source cluster.
type ClusterExport struct {
	Cluster string // name in the cluster set, see Name
	Export  Export
	// Title names the cluster in messages, such as "this cluster" or "cluster west". The default is "cluster ID".
	Title string
}

func (f ClusterExport) title() string { return cmp.Or(f.Title, "cluster "+f.Cluster) }

func servicePort(p corev1.ServicePort) mcs.ServicePort {
	return mcs.ServicePort{Name: p.Name, Protocol: cmp.Or(p.Protocol, corev1.ProtocolTCP), AppProtocol: p.AppProtocol, Port: p.Port}
}

// Name returns a cluster's name in the cluster set. It is a DNS label, because the DNS names of headless pods contain
// it.
func Name(clusterID string) string {
	name := strings.Map(func(r rune) rune {
		if (r >= 'a' && r <= 'z') || (r >= '0' && r <= '9') {
			return r
		}
		return '-'
	}, strings.ToLower(clusterID))
	return strings.Trim(name, "-")
}

// Refusal explains why a Service cannot be exported. Reason is the KEP's reason for the Valid condition.
type Refusal struct {
	Reason  mcs.ServiceExportConditionReason
	Message string
}

// NewExport builds the export of the Service that a ServiceExport names. service is nil if it does not exist.
func NewExport(export *mcs.ServiceExport, service *corev1.Service, endpoints []*discoveryv1.EndpointSlice) (Export, *Refusal) {
	if service == nil {
		return Export{}, &Refusal{mcs.ServiceExportReasonNoService,
			"there is no Service " + export.Name + " in this namespace: it will be exported once it exists"}
	}
	if service.Spec.Type == corev1.ServiceTypeExternalName {
		return Export{}, &Refusal{mcs.ServiceExportReasonInvalidServiceType,
			"a Service of type ExternalName cannot be exported: create it in each cluster"}
	}

	spec := &service.Spec
	e := Export{
		Namespace: export.Namespace, Name: export.Name, Created: export.CreationTimestamp,
		Labels: export.Spec.ExportedLabels, Annotations: export.Spec.ExportedAnnotations,
		Type: mcs.ClusterSetIP, IPFamilies: spec.IPFamilies, SessionAffinity: spec.SessionAffinity,
		SessionAffinityConfig: spec.SessionAffinityConfig,
		InternalTrafficPolicy: spec.InternalTrafficPolicy, TrafficDistribution: spec.TrafficDistribution,
	}

	if spec.ClusterIP == corev1.ClusterIPNone {
		e.Type = mcs.Headless
	}

	for _, p := range spec.Ports {
		e.Ports = append(e.Ports, servicePort(p))
	}

	for _, s := range endpoints {
		if s.AddressType != discoveryv1.AddressTypeFQDN {
			e.Slices = append(e.Slices, Slice{Name: s.Name, AddressType: s.AddressType, Ports: s.Ports, Endpoints: s.Endpoints})
		}
	}

	slices.SortFunc(e.Slices, func(a, b Slice) int { return strings.Compare(a.Name, b.Name) })
	if names, _ := PublicNames(export); len(names) > 0 {
		e.Public = CountReadyPods(e.Slices)
	}
	return e, nil
}

// WithoutLocalFields drops the endpoint fields that are meaningful only in the exporting cluster: node names, target
// references and topology hints.
func (e Export) WithoutLocalFields() Export {
	e.Slices = slices.Clone(e.Slices)
	for i := range e.Slices {
		endpoints := slices.Clone(e.Slices[i].Endpoints)
		for j := range endpoints {
			endpoints[j].NodeName = nil
			endpoints[j].TargetRef = nil
			endpoints[j].Hints = nil
			endpoints[j].DeprecatedTopology = nil
		}
		e.Slices[i].Endpoints = endpoints
	}

	return e
}

// Translate maps the endpoints' addresses to their aliases in this cluster, and drops those without an alias. If
// unreachable is true, all endpoints are marked not ready.
func (e Export) Translate(translate func(netip.Addr) (netip.Addr, bool), unreachable bool) Export {
	e.Slices = slices.Clone(e.Slices)
	for i := range e.Slices {
		var endpoints []discoveryv1.Endpoint
		origins := map[string]string{}
		for _, from := range e.Slices[i].Endpoints {
			to := from
			to.Addresses = translateAddresses(from.Addresses, translate, origins)
			if len(to.Addresses) > 0 {
				endpoints = append(endpoints, to)
			}
		}

		if unreachable {
			endpoints = MarkNotReady(endpoints)
		}

		e.Slices[i].Endpoints = endpoints
		e.Slices[i].Origins = origins
	}

	return e
}

// translateAddresses returns the aliases of the addresses that have one, and records each alias's address in origins.
func translateAddresses(addresses []string, translate func(netip.Addr) (netip.Addr, bool), origins map[string]string) (aliases []string) {
	for _, text := range addresses {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			continue
		}
		if alias, ok := translate(addr); ok {
			aliases = append(aliases, alias.String())
			origins[alias.String()] = addr.String()
		}
	}

	return aliases
}

// MarkNotReady returns a copy of the endpoints that are neither ready nor serving.
func MarkNotReady(endpoints []discoveryv1.Endpoint) []discoveryv1.Endpoint {
	out := slices.Clone(endpoints)
	no := false
	for i := range out {
		out[i].Conditions = discoveryv1.EndpointConditions{Ready: &no, Serving: &no, Terminating: out[i].Conditions.Terminating}
	}
	return out
}

// IsExportedTo reports whether a value of the annotation spillway.dev/export-to includes a peer. An empty value
// includes all peers.
func IsExportedTo(annotation, peer string) bool {
	if strings.TrimSpace(annotation) == "" {
		return true
	}
	return slices.ContainsFunc(strings.Split(annotation, ","), func(name string) bool { return strings.TrimSpace(name) == peer })
}

// IncludesNamespace reports whether a Peering's namespace list includes a namespace. "*" matches all but the system
// namespaces.
func IncludesNamespace(namespaces []string, namespace string) bool {
	if slices.Contains(namespaces, namespace) {
		return true
	}
	system := strings.HasPrefix(namespace, "kube-") || strings.HasPrefix(namespace, "spillway-") ||
		strings.HasPrefix(namespace, "openshift")
	return slices.Contains(namespaces, "*") && !system
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
