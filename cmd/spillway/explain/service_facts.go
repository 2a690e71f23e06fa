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
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// serviceFacts is everything that the story of a Service is made of. Plain values.
type serviceFacts struct {
	context   string                // of the kubeconfig
	flags     cluster.KubeconfigRef // for suggested commands
	namespace string
	name      string
	service   *corev1.Service   // nil: this cluster has none of that name
	ready     int               // endpoints of the Service in this cluster
	tenant    bool              // the namespace belongs to another cluster
	rules     *corev1.Namespace // with its data residency rule; nil if it may not be read
	off       bool              // Spillway exchanges no Services here
	idle      string            // why no controller works here; empty: one does, or it may not be read
	export    *mcs.ServiceExport
	imported  *mcs.ServiceImport
	endpoints []discoveryv1.EndpointSlice // of the import
	clusters  exchanged.Clusters
	contexts  map[string]string // of the kubeconfig, for the clusters of Peerings
	traffic   trafficReport
	refused   string // why the API server refuses to create the ServiceImport, from its latest Event
}

// peerShare says whether a peer has an exported Service.
type peerShare struct {
	Peer string `json:"peer"`
	Has  bool   `json:"has"`
	Says string `json:"says"` // how that stands

	wanted bool   // the peer should have it
	next   string // what changes it
}

// shares say of each peer whether it has the Service from this cluster.
func (f serviceFacts) shares() []peerShare {
	if f.export == nil || f.off || f.tenant || f.refusal() != "" {
		return nil
	}
	var list []peerShare
	for i := range f.clusters.Peerings {
		p := &f.clusters.Peerings[i]
		s := peerShare{Peer: p.Name}
		to := f.export.Annotations[v1alpha1.AnnotationExportTo]
		switch excluded := f.excluded(p); {
		case excluded != "":
			s.Says = "does not get it: " + excluded
		case !f.exchangedWith(p):
			s.Says = "does not get it: its Peering does not list the namespace " + f.namespace + " in spec.services"
			s.next = f.howToExchange(p)
		case !clusterset.IsExportedTo(to, p.Name):
			s.Says = "does not get it: the annotation " + v1alpha1.AnnotationExportTo + " of the ServiceExport names only " + to
			known := slices.DeleteFunc(strings.Split(strings.ReplaceAll(to, " ", ""), ","), func(name string) bool { return peerings.Find(f.clusters.Peerings, name) == nil })
			s.next = "To export it to " + p.Name + ", too: " + f.howToExport() + " --to " + strings.Join(append(known, p.Name), ",")
		default:
			s = f.deliveryTo(p)
		}
		list = append(list, s)
	}
	return list
}

// excluded says why the namespace's data residency rule excludes a peer; empty if it does not. An invalid rule withdraws no export.
func (f serviceFacts) excluded(p *v1alpha1.Peering) string {
	if f.rules == nil {
		return ""
	}
	if rule := residency.Check(f.rules, p); rule.Verdict == residency.Excluded {
		return rule.Message
	}
	return ""
}

// deliveryTo reports whether a peer that the export is addressed to has received it.
func (f serviceFacts) deliveryTo(p *v1alpha1.Peering) peerShare {
	s := peerShare{Peer: p.Name, wanted: true}
	ready := f.said(mcs.ServiceExportConditionReady)
	delivery := meta.FindStatusCondition(f.export.Status.Conditions, v1alpha1.ConditionExportPeerPrefix+p.Name)
	switch {
	case ready == nil:
		s.Says = "does not have it yet: the controller has not looked at the ServiceExport"
	case delivery != nil && delivery.Status == metav1.ConditionTrue:
		s.Has, s.Says = true, "has it"
	case delivery != nil && delivery.Reason == v1alpha1.ReasonExportNamespaceMissing:
		s.Says = "does not have it: the namespace is missing there"
		s.next = "To import it in " + p.Name + ", create the namespace: " + f.peerRef(p).Kubectl("create namespace", f.namespace)
	case delivery != nil:
		s.Says = "does not have it yet: " + cmp.Or(delivery.Message, delivery.Reason)
	case slices.ContainsFunc(f.export.Status.Conditions, exchanged.IsPeerCondition):
		s.Says = "does not have it yet" // the controller has not seen this Peering yet
	case ready.Status == metav1.ConditionTrue: // an older controller reports only for all peers together
		s.Has, s.Says = true, "has been sent the export"
	default:
		s.Says = "may not have it: " + ready.Message
	}
	return s
}

// said is a condition of the ServiceExport; nil: there is none.
func (f serviceFacts) said(kind mcs.ServiceExportConditionType) *metav1.Condition {
	if f.export == nil {
		return nil
	}
	return meta.FindStatusCondition(f.export.Status.Conditions, string(kind))
}

// refusal says why the Service cannot be exported although there is a ServiceExport; empty: it can.
func (f serviceFacts) refusal() string {
	if valid := f.said(mcs.ServiceExportConditionValid); valid != nil && valid.Status == metav1.ConditionFalse {
		return valid.Message
	}
	return ""
}

// conflict says where the exports of several clusters disagree, with the names that the clusters have here. Older
// controllers write cluster ids.
func (f serviceFacts) conflict() string {
	c := f.said(mcs.ServiceExportConditionConflict)
	if c == nil || c.Status != metav1.ConditionTrue {
		return ""
	}
	text := c.Message
	for _, of := range f.answering() {
		text = strings.ReplaceAll(text, "cluster "+of.ID, clusterName(of.Cluster))
	}
	return text
}

// warnings lists the settings of the Service and its ServiceExport that have no effect.
func (f serviceFacts) warnings() []clusterset.Warning {
	if f.off || f.tenant {
		return nil
	}
	var out []clusterset.Warning
	if f.export != nil && !f.clusters.Unread {
		var peers []string
		for i := range f.clusters.Peerings {
			if p := &f.clusters.Peerings[i]; f.exchangedWith(p) {
				peers = append(peers, p.Name)
			}
		}
		out = clusterset.ExportWarnings(f.export, mcs.ServiceImportSpec{}, peers) // judgeNodeLocal covers the import
	} else if c := f.said(v1alpha1.ConditionExportEffective); c != nil && c.Status == metav1.ConditionFalse {
		return []clusterset.Warning{{Reason: c.Reason, Message: c.Message}}
	}
	out = append(out, clusterset.ServiceWarnings(f.service)...)
	if f.imported == nil || f.clusters.Own == "" {
		return out
	}
	imported := clusterset.Import{Spec: f.imported.Spec}
	for _, s := range f.endpoints {
		imported.Slices = append(imported.Slices, clusterset.ClusterSlice{
			Cluster: s.Labels[mcs.LabelSourceCluster], Slice: clusterset.Slice{Ports: s.Ports, Endpoints: s.Endpoints},
		})
	}
	return append(out, imported.JoinWarnings(f.service, clusterset.Name(f.clusters.Own))...)
}

// clusterName is how a sentence names a cluster.
func clusterName(name string) string {
	if name == exchanged.Here {
		return "this cluster"
	}
	return "cluster " + name
}

// implied says whether the ServiceExport follows from what the Service says.
func (f serviceFacts) implied() bool {
	return f.export != nil && f.export.Labels[v1alpha1.LabelExchange] == v1alpha1.ExchangeImplied
}

// exchangedWith says whether Services of the namespace are exchanged by a Peering.
func (f serviceFacts) exchangedWith(p *v1alpha1.Peering) bool {
	return p.Spec.Services != nil && clusterset.IncludesNamespace(p.Spec.Services.Namespaces, f.namespace)
}

// answer is what an import has from one cluster.
type answer struct {
	Cluster string `json:"cluster"` // its Peering here, or here, or its id
	ID      string `json:"id"`      // its name among the clusters
	Ready   int    `json:"readyEndpoints"`
	Why     string `json:"why,omitempty"` // why none is ready

	next string
}

// place of this cluster is before the others.
func (a answer) place() int {
	if a.Cluster == exchanged.Here {
		return 0
	}
	return 1
}

// answering are the clusters that export the Service, as the import has them.
func (f serviceFacts) answering() []answer {
	if f.imported == nil {
		return nil
	}
	var list []answer
	for _, c := range f.imported.Status.Clusters {
		a := answer{Cluster: f.clusters.NameOf(c.Cluster), ID: c.Cluster}
		dropped := false
		for i := range f.endpoints {
			switch s := &f.endpoints[i]; {
			case s.Labels[mcs.LabelSourceCluster] != c.Cluster:
			case clusterset.PortsDropped(f.imported.Spec, s.Ports):
				dropped = true
			default:
				a.Ready += clusterset.CountReady([]*discoveryv1.EndpointSlice{s})
			}
		}
		switch {
		case a.Ready > 0:
		case dropped:
			a.Why, a.next = "it exports no port of the import", "Use the same protocol and port number in all clusters."
		default:
			a.Why, a.next = f.whySilent(a.Cluster)
		}
		list = append(list, a)
	}
	slices.SortFunc(list, func(a, b answer) int { return cmp.Or(a.place()-b.place(), strings.Compare(a.Cluster, b.Cluster)) })
	return list
}

// whySilent says why no endpoint of a cluster is ready, and how to find out more.
func (f serviceFacts) whySilent(name string) (why, next string) {
	p := peerings.Find(f.clusters.Peerings, name)
	switch {
	case name == exchanged.Here && f.service != nil && len(f.service.Spec.Selector) > 0:
		return "none of its pods is Ready", "To see the pods of this cluster: " + f.kubectl("get pods -l "+labels.Set(f.service.Spec.Selector).String())
	case p == nil:
		return "none of its pods is Ready", ""
	}
	if up := peerings.Condition(p, v1alpha1.ConditionTunnelUp); up != nil && up.Status != metav1.ConditionTrue {
		return "the tunnel to it is not up", peerings.Advise(f.flags, p, *up)
	}
	return "none of its pods is Ready", "To see why none answers in " + name + ": " + f.peerRef(p).Spillway("explain", "service/"+f.name, "-n", f.namespace)
}
