package explain

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// serviceFacts holds the inputs of a ServiceReport.
type serviceFacts struct {
	context           string                // kubeconfig context
	flags             cluster.KubeconfigRef // for suggested commands
	namespace         string
	name              string
	service           *corev1.Service   // nil if this cluster has no such Service
	readyEndpoints    int               // in this cluster
	inTenantNamespace bool              // the namespace belongs to another cluster
	namespaceObject   *corev1.Namespace // for its data residency rule; nil if it cannot be read
	exchangeDisabled  bool
	controllerDown    string // why no controller is running; empty if one is, or if unknown
	export            *mcs.ServiceExport
	serviceImport     *mcs.ServiceImport
	endpoints         []discoveryv1.EndpointSlice // EndpointSlices of the ServiceImport
	clusters          exchanged.Clusters
	contexts          map[string]string // kubeconfig contexts by Peering name
	traffic           trafficReport
	importError       string // why the API server rejects the ServiceImport, from the latest Event
}

// peerDelivery reports whether a peer has received an exported Service.
type peerDelivery struct {
	Peer    string `json:"peer"`
	Has     bool   `json:"has"`
	Message string `json:"says"`

	expected bool // the export is addressed to the peer
	advice   string
}

// deliveries returns the delivery state of this cluster's export for each peer.
func (f serviceFacts) deliveries() []peerDelivery {
	if f.export == nil || f.exchangeDisabled || f.inTenantNamespace || f.invalidExportMessage() != "" {
		return nil
	}

	var list []peerDelivery
	for i := range f.clusters.Peerings {
		p := &f.clusters.Peerings[i]
		s := peerDelivery{Peer: p.Name}
		to := f.export.Annotations[v1alpha1.AnnotationExportTo]
		switch excluded := f.exclusionMessage(p); {
		case excluded != "":
			s.Message = "does not get it: " + excluded
		case !f.isExchangedWith(p):
			s.Message = "does not get it: its Peering does not list the namespace " + f.namespace + " in spec.services"
			s.advice = f.exchangeAdvice(p)
		case !clusterset.IsExportedTo(to, p.Name):
			s.Message = "does not get it: the annotation " + v1alpha1.AnnotationExportTo + " of the ServiceExport names only " + to
			known := slices.DeleteFunc(strings.Split(strings.ReplaceAll(to, " ", ""), ","),
				func(name string) bool { return peerings.Find(f.clusters.Peerings, name) == nil })
			s.advice = "To export it to " + p.Name + ", too: " + f.exportCommand() + " --to " + strings.Join(append(known, p.Name), ",")
		default:
			s = f.deliveryTo(p)
		}
		list = append(list, s)
	}

	return list
}

// exclusionMessage returns why the namespace's data residency rule excludes a peer, or "" if it does not. An invalid
// rule withdraws no export.
func (f serviceFacts) exclusionMessage(p *v1alpha1.Peering) string {
	if f.namespaceObject == nil {
		return ""
	}
	if rule := residency.Check(f.namespaceObject, p); rule.Verdict == residency.Excluded {
		return rule.Message
	}
	return ""
}

// deliveryTo reports whether a peer that the export is addressed to has received it.
func (f serviceFacts) deliveryTo(p *v1alpha1.Peering) peerDelivery {
	s := peerDelivery{Peer: p.Name, expected: true}
	ready := f.exportCondition(mcs.ServiceExportConditionReady)
	delivery := meta.FindStatusCondition(f.export.Status.Conditions, v1alpha1.ConditionExportPeerPrefix+p.Name)
	switch {
	case ready == nil:
		s.Message = "does not have it yet: the controller has not processed the ServiceExport"
	case delivery != nil && delivery.Status == metav1.ConditionTrue:
		s.Has = true
		s.Message = "has it"
	case delivery != nil && delivery.Reason == v1alpha1.ReasonExportNamespaceMissing:
		s.Message = "does not have it: the namespace is missing there"
		s.advice = "To import it in " + p.Name + ", create the namespace: " + f.peerRef(p).Kubectl("create namespace", f.namespace)
	case delivery != nil:
		s.Message = "does not have it yet: " + cmp.Or(delivery.Message, delivery.Reason)
	case slices.ContainsFunc(f.export.Status.Conditions, exchanged.IsPeerCondition):
		s.Message = "does not have it yet" // the controller has not seen this Peering yet
	case ready.Status == metav1.ConditionTrue: // an older controller reports only for all peers together
		s.Has = true
		s.Message = "has been sent the export"
	default:
		s.Message = "may not have it: " + ready.Message
	}

	return s
}

// exportCondition returns a condition of the ServiceExport, or nil if either is missing.
func (f serviceFacts) exportCondition(kind mcs.ServiceExportConditionType) *metav1.Condition {
	if f.export == nil {
		return nil
	}
	return meta.FindStatusCondition(f.export.Status.Conditions, string(kind))
}

// invalidExportMessage returns why the ServiceExport is not valid, or "" if it is valid or missing.
func (f serviceFacts) invalidExportMessage() string {
	if valid := f.exportCondition(mcs.ServiceExportConditionValid); valid != nil && valid.Status == metav1.ConditionFalse {
		return valid.Message
	}
	return ""
}

// conflictMessage returns the message of the ServiceExport's Conflict condition, or "" if there is no conflict.
func (f serviceFacts) conflictMessage() string {
	c := f.exportCondition(mcs.ServiceExportConditionConflict)
	if c == nil || c.Status != metav1.ConditionTrue {
		return ""
	}
	return c.Message
}

// warnings lists the settings of the Service and its ServiceExport that have no effect.
func (f serviceFacts) warnings() []clusterset.Warning {
	if f.exchangeDisabled || f.inTenantNamespace {
		return nil
	}

	var out []clusterset.Warning
	if f.export != nil && !f.clusters.PeeringsForbidden {
		var peers []string
		for i := range f.clusters.Peerings {
			if p := &f.clusters.Peerings[i]; f.isExchangedWith(p) {
				peers = append(peers, p.Name)
			}
		}
		out = clusterset.ExportWarnings(f.export, mcs.ServiceImportSpec{}, peers) // diagnoseNodeLocal covers the import
	} else if c := f.exportCondition(v1alpha1.ConditionExportEffective); c != nil && c.Status == metav1.ConditionFalse {
		return []clusterset.Warning{{Reason: c.Reason, Message: c.Message}}
	}

	out = append(out, clusterset.ServiceWarnings(f.service)...)
	if f.serviceImport == nil || f.clusters.LocalID == "" {
		return out
	}

	imported := clusterset.Import{Spec: f.serviceImport.Spec}
	for _, s := range f.endpoints {
		imported.Slices = append(imported.Slices, clusterset.ClusterSlice{
			Cluster: s.Labels[mcs.LabelSourceCluster], Slice: clusterset.Slice{Ports: s.Ports, Endpoints: s.Endpoints},
		})
	}
	return append(out, imported.JoinWarnings(f.service, clusterset.Name(f.clusters.LocalID))...)
}

// clusterName formats a cluster's name for use in a sentence.
func clusterName(name string) string {
	if name == exchanged.Here {
		return "this cluster"
	}
	return "cluster " + name
}

// isImplied reports whether the ServiceExport was created from labels or annotations of the Service.
func (f serviceFacts) isImplied() bool {
	return f.export != nil && f.export.Labels[v1alpha1.LabelExchange] == v1alpha1.ExchangeImplied
}

// isExchangedWith reports whether p exchanges the Services of the namespace.
func (f serviceFacts) isExchangedWith(p *v1alpha1.Peering) bool {
	return p.Spec.Services != nil && clusterset.IncludesNamespace(p.Spec.Services.Namespaces, f.namespace)
}

// exporter is a cluster that contributes endpoints to a ServiceImport.
type exporter struct {
	Cluster string `json:"cluster"` // name of its Peering, "here", or its cluster id
	ID      string `json:"id"`      // its name in the cluster set
	Ready   int    `json:"readyEndpoints"`
	Reason  string `json:"why,omitempty"` // why no endpoint is ready

	advice string
}

// sortRank sorts this cluster before the others.
func (a exporter) sortRank() int {
	if a.Cluster == exchanged.Here {
		return 0
	}
	return 1
}

// exporters returns the clusters that the ServiceImport lists, this cluster first.
func (f serviceFacts) exporters() []exporter {
	if f.serviceImport == nil {
		return nil
	}

	var list []exporter
	for _, c := range f.serviceImport.Status.Clusters {
		a := exporter{Cluster: f.clusters.NameOf(c.Cluster), ID: c.Cluster}
		dropped := false
		for i := range f.endpoints {
			switch s := &f.endpoints[i]; {
			case s.Labels[mcs.LabelSourceCluster] != c.Cluster:
			case clusterset.PortsDropped(f.serviceImport.Spec, s.Ports):
				dropped = true
			default:
				a.Ready += clusterset.CountReady([]*discoveryv1.EndpointSlice{s})
			}
		}

		switch {
		case a.Ready > 0:
		case dropped:
			a.Reason = "it exports no port of the import"
			a.advice = "Use the same protocol and port number in all clusters."
		default:
			a.Reason, a.advice = f.noEndpointsReason(a.Cluster)
		}
		list = append(list, a)
	}

	slices.SortFunc(list, func(a, b exporter) int {
		return cmp.Or(a.sortRank()-b.sortRank(), strings.Compare(a.Cluster, b.Cluster))
	})
	return list
}

// noEndpointsReason returns why a cluster has no ready endpoint, and how to investigate.
func (f serviceFacts) noEndpointsReason(name string) (reason, advice string) {
	p := peerings.Find(f.clusters.Peerings, name)
	switch {
	case name == exchanged.Here && f.service != nil && len(f.service.Spec.Selector) > 0:
		return "none of its pods is Ready", "To see the pods of this cluster: " +
			f.kubectl("get pods -l "+labels.Set(f.service.Spec.Selector).String())
	case p == nil:
		return "none of its pods is Ready", ""
	}

	if up := peerings.Condition(p, v1alpha1.ConditionTunnelUp); up != nil && up.Status != metav1.ConditionTrue {
		return "the tunnel to it is not up", peerings.Advise(f.flags, p, *up)
	}

	return "none of its pods is Ready", "To see why no pod is Ready in " + name + ": " +
		f.peerRef(p).Spillway("explain", "service/"+f.name, "-n", f.namespace)
}
