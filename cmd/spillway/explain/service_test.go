package explain

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// exportedServiceFacts returns the facts of a healthy Service that this cluster and cloud export to each other. The
// peer west exchanges a different namespace.
func exportedServiceFacts() serviceFacts {
	objectMeta := metav1.ObjectMeta{Namespace: "shop", Name: "web"}
	f := serviceFacts{context: "home", namespace: "shop", name: "web", readyEndpoints: 2,
		contexts: map[string]string{"cloud": "cloud-admin"}}
	f.service = &corev1.Service{ObjectMeta: objectMeta,
		Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, Selector: map[string]string{"app": "web"}}}
	f.export = &mcs.ServiceExport{ObjectMeta: objectMeta}
	f.setExportCondition(mcs.ServiceExportConditionValid, metav1.ConditionTrue, "")
	f.setExportCondition(mcs.ServiceExportConditionReady, metav1.ConditionTrue, "exported to cloud")
	f.setDelivery("cloud", v1alpha1.ReasonExportDelivered, "")

	f.serviceImport = &mcs.ServiceImport{ObjectMeta: objectMeta,
		Spec: mcs.ServiceImportSpec{Type: mcs.ClusterSetIP, IPs: []string{"10.96.0.9"}}}
	f.serviceImport.Labels = map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeImport}
	f.clusters = exchanged.Clusters{LocalID: "id-home", Peerings: []v1alpha1.Peering{newPeering("cloud", "shop"), newPeering("west", "db")}}
	f.addExporter("id-home", 2)
	f.addExporter("id-cloud", 1)
	return f
}

// newPeering returns a Peering that borrows and exchanges the Services of a namespace.
func newPeering(name, namespace string) v1alpha1.Peering {
	return v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.PeeringSpec{
		ClusterID: "id-" + name, Borrow: &v1alpha1.Borrow{}, Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel},
		Services: &v1alpha1.ServiceExchange{Namespaces: []string{namespace}},
	}}
}

func (f *serviceFacts) setExportCondition(kind mcs.ServiceExportConditionType, status metav1.ConditionStatus, message string) {
	c := metav1.Condition{Type: string(kind), Status: status, Message: message}
	for i := range f.export.Status.Conditions {
		if f.export.Status.Conditions[i].Type == c.Type {
			f.export.Status.Conditions[i] = c
			return
		}
	}
	f.export.Status.Conditions = append(f.export.Status.Conditions, c)
}

// setDelivery sets the ServiceExport's condition for one peer.
func (f *serviceFacts) setDelivery(peer, reason, message string) {
	meta.SetStatusCondition(&f.export.Status.Conditions, clustertest.ExportDelivery(peer, reason, message))
}

// addExporter adds a cluster to the import, with the given number of ready endpoints and one that is not ready.
func (f *serviceFacts) addExporter(cluster string, ready int) {
	f.serviceImport.Status.Clusters = append(f.serviceImport.Status.Clusters, mcs.ClusterStatus{Cluster: cluster})
	s := discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{mcs.LabelSourceCluster: cluster}}}
	for i := range ready + 1 {
		s.Endpoints = append(s.Endpoints, discoveryv1.Endpoint{Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(i < ready)}})
	}
	f.endpoints = append(f.endpoints, s)
}

// setExporters replaces the import's clusters. The map values are numbers of ready endpoints.
func (f *serviceFacts) setExporters(clusters map[string]int) {
	f.serviceImport.Status.Clusters = nil
	f.endpoints = nil
	for _, cluster := range []string{"id-home", "id-cloud"} {
		if ready, ok := clusters[cluster]; ok {
			f.addExporter(cluster, ready)
		}
	}
}

// removeExport removes the ServiceExport, the ServiceImport and its endpoints.
func (f *serviceFacts) removeExport() {
	f.export = nil
	f.serviceImport = nil
	f.endpoints = nil
}

// serviceCases returns named mutations of exportedServiceFacts.
func serviceCases() map[string]func(*serviceFacts) {
	annotate := func(f *serviceFacts, key, value string) { f.service.Annotations = map[string]string{key: value} }
	return map[string]func(*serviceFacts){
		"exported": func(*serviceFacts) {},
		"exported by labels": func(f *serviceFacts) {
			f.export.Labels = map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeImplied}
		},
		"not exported": func(f *serviceFacts) { f.removeExport() },
		"not exported, no Peering": func(f *serviceFacts) {
			f.removeExport()
			f.clusters.Peerings = nil
		},
		"not exported, namespace not listed": func(f *serviceFacts) {
			f.removeExport()
			consumer := newPeering("north", "*") // a provider does not know the consumer's API server
			consumer.Spec.Borrow = nil
			consumer.Spec.Share = &v1alpha1.Share{}
			consumer.Spec.Tunnel = nil
			f.namespace = "kube-system"
			f.clusters.Peerings = append(f.clusters.Peerings, consumer)
		},
		"not exported, others do": func(f *serviceFacts) {
			f.export = nil
			f.setExporters(map[string]int{"id-cloud": 1})
		},
		"labels request an export, namespace not listed": func(f *serviceFacts) {
			f.removeExport()
			f.service.Labels = map[string]string{"mirror.linkerd.io/exported": "true"}
			f.clusters.Peerings = f.clusters.Peerings[1:]
		},
		"labels request an export, not created yet": func(f *serviceFacts) {
			f.removeExport()
			f.service.Labels = map[string]string{"mirror.linkerd.io/exported": "true"}
		},
		"ExternalName, others export": func(f *serviceFacts) {
			f.export = nil
			f.setExporters(map[string]int{"id-cloud": 1})
			f.service.Spec = corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "web.example.org"}
		},
		"not exported, another controller does": func(f *serviceFacts) {
			f.export = nil
			f.exchangeDisabled = true
			f.serviceImport.Labels = nil
			f.clusters.Peerings = nil
			f.setExporters(map[string]int{"id-cloud": 1})
		},
		"ExternalName": func(f *serviceFacts) {
			f.removeExport()
			f.service.Spec = corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "web.example.org"}
		},
		"exchange is off": func(f *serviceFacts) {
			f.removeExport()
			f.exchangeDisabled = true
			f.clusters.Peerings = f.clusters.Peerings[1:]
		},
		"namespace of a tenant": func(f *serviceFacts) {
			f.removeExport()
			f.inTenantNamespace = true
		},
		"only in another cluster": func(f *serviceFacts) {
			f.service = nil
			f.export = nil
			f.readyEndpoints = 0
			f.setExporters(map[string]int{"id-cloud": 1})
		},
		"ServiceExport without a Service": func(f *serviceFacts) {
			f.service = nil
			f.serviceImport = nil
			f.readyEndpoints = 0
			f.setExportCondition(mcs.ServiceExportConditionValid, metav1.ConditionFalse,
				"there is no Service web in this namespace: it will be exported once it exists")
			f.setExportCondition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, "there is nothing to export")
		},
		"ServiceExport without a Service, others export": func(f *serviceFacts) {
			f.service = nil
			f.readyEndpoints = 0
			f.setExporters(map[string]int{"id-cloud": 1})
			f.setExportCondition(mcs.ServiceExportConditionValid, metav1.ConditionFalse,
				"there is no Service web in this namespace: it will be exported once it exists")
		},
		"new": func(f *serviceFacts) {
			f.serviceImport = nil
			f.export.Status.Conditions = nil
		},
		"new, no controller": func(f *serviceFacts) {
			f.serviceImport = nil
			f.export.Status.Conditions = nil
			f.controllerDown = "there is no Lease spillway-system/spillwayd"
		},
		"controller down": func(f *serviceFacts) { f.controllerDown = "there is no Lease spillway-system/spillwayd" },
		"for no peer": func(f *serviceFacts) {
			f.clusters.Peerings = f.clusters.Peerings[1:]
			f.setExporters(map[string]int{"id-home": 2})
			f.setExportCondition(mcs.ServiceExportConditionReady, metav1.ConditionFalse,
				"not exported to any peer: list the namespace shop in spec.services.namespaces of a Peering")
		},
		"for one peer": func(f *serviceFacts) {
			f.clusters.Peerings = append(f.clusters.Peerings, newPeering("north", "*"))
			f.export.Annotations = map[string]string{v1alpha1.AnnotationExportTo: "cloud, south"}
		},
		"namespace missing there": func(f *serviceFacts) {
			f.clusters.Peerings = append(f.clusters.Peerings, newPeering("north", "*"), newPeering("south", "*"))
			f.setExportCondition(mcs.ServiceExportConditionReady, metav1.ConditionTrue,
				"exported to cloud. north, south: no namespace shop there, so nothing is imported until it is created")
			f.setDelivery("north", v1alpha1.ReasonExportNamespaceMissing, "")
			f.setDelivery("south", v1alpha1.ReasonExportNamespaceMissing, "")
		},
		"not delivered yet": func(f *serviceFacts) {
			f.clusters.Peerings = append(f.clusters.Peerings, newPeering("north", "*"), newPeering("south", "*"))
			f.setExportCondition(mcs.ServiceExportConditionReady, metav1.ConditionFalse,
				"not known yet to north: the peer has not responded yet; south: being sent")
			f.setDelivery("north", v1alpha1.ReasonExportSendFailed, "the peer has not responded yet")
			f.setDelivery("south", v1alpha1.ReasonExportPending, "being sent")
		},
		"new peer": func(f *serviceFacts) { f.clusters.Peerings = append(f.clusters.Peerings, newPeering("north", "*")) },
		"older controller": func(f *serviceFacts) {
			meta.RemoveStatusCondition(&f.export.Status.Conditions, v1alpha1.ConditionExportPeerPrefix+"cloud")
		},
		"older controller, not ready": func(f *serviceFacts) {
			meta.RemoveStatusCondition(&f.export.Status.Conditions, v1alpha1.ConditionExportPeerPrefix+"cloud")
			f.setExportCondition(mcs.ServiceExportConditionReady, metav1.ConditionFalse, "not known yet to cloud: being sent")
		},
		"conflict": func(f *serviceFacts) {
			f.setExportCondition(mcs.ServiceExportConditionConflict, metav1.ConditionTrue,
				"session affinity: ClientIP of cluster cloud, the oldest export, is used; dropped: None of this cluster")
		},
		"conflict with this one": func(f *serviceFacts) {
			f.setExportCondition(mcs.ServiceExportConditionConflict, metav1.ConditionTrue,
				"session affinity: ClientIP of this cluster, the oldest export, is used; dropped: None of cluster cloud")
		},
		"pods of one cluster not ready": func(f *serviceFacts) { f.setExporters(map[string]int{"id-home": 2, "id-cloud": 0}) },
		"tunnel down": func(f *serviceFacts) {
			f.setExporters(map[string]int{"id-home": 2, "id-cloud": 0})
			f.clusters.Peerings[0].Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp,
				Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonNoHandshake}}
		},
		"no pod ready": func(f *serviceFacts) {
			f.readyEndpoints = 0
			f.setExporters(map[string]int{"id-home": 0, "id-cloud": 0})
		},
		"unsupported IP family": func(f *serviceFacts) {
			f.serviceImport.Spec.IPs = nil
			f.serviceImport.Status.Conditions = []metav1.Condition{{Type: string(mcs.ServiceImportConditionReady),
				Status:  metav1.ConditionFalse,
				Message: "the exported Service has only the IP families [IPv6], which this cluster does not support for Services"}}
		},
		"headless": func(f *serviceFacts) {
			f.serviceImport.Spec.Type = mcs.Headless
			f.serviceImport.Spec.IPs = nil
		},
		"managed by another controller": func(f *serviceFacts) {
			f.serviceImport.Labels = nil
		},
		"few permissions":  func(f *serviceFacts) { f.clusters = exchanged.Clusters{PeeringsForbidden: true} },
		"joined, fallback": func(f *serviceFacts) { annotate(f, v1alpha1.AnnotationJoin, "fallback") },
		"joined, a share":  func(f *serviceFacts) { annotate(f, v1alpha1.AnnotationJoin, "20%") },
		"joined by Cilium, misspelt": func(f *serviceFacts) {
			annotate(f, v1alpha1.AnnotationJoin, "120%")
			f.service.Annotations["service.cilium.io/global"] = "true"
		},
		"joined by Cilium, remote affinity": func(f *serviceFacts) {
			f.service.Annotations = map[string]string{"service.cilium.io/global": "true", "service.cilium.io/affinity": "remote"}
		},
		"joined, node-local": func(f *serviceFacts) {
			annotate(f, v1alpha1.AnnotationJoin, "Always")
			f.service.Spec.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal)
		},
		"joined, port dropped": func(f *serviceFacts) {
			annotate(f, v1alpha1.AnnotationJoin, "Always")
			f.service.Spec.Ports = []corev1.ServicePort{{Name: "http", Port: 80}}
			f.serviceImport.Spec.Ports = []mcs.ServicePort{{Name: "http", Protocol: corev1.ProtocolTCP, Port: 80}}
			f.endpoints[1].Ports = []discoveryv1.EndpointPort{{Name: ptr.To("dropped-tcp-8080")}}
		},
		"node-local": func(f *serviceFacts) {
			f.serviceImport.Spec.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal)
		},
		"node-local, only in another cluster": func(f *serviceFacts) {
			f.service = nil
			f.export = nil
			f.readyEndpoints = 0
			f.setExporters(map[string]int{"id-cloud": 1})
			f.serviceImport.Spec.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal)
		},
		"only exporter unreachable": func(f *serviceFacts) {
			f.service = nil
			f.export = nil
			f.readyEndpoints = 0
			f.setExporters(map[string]int{"id-cloud": 0})
			f.serviceImport.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: metav1.ConditionFalse,
				Reason: "ExportersUnreachable"}}
			f.clusters.Peerings[0].Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp,
				Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonNoHandshake}}
		},
		"import refused": func(f *serviceFacts) {
			f.removeExport()
			f.service = nil
			f.importError = "create ServiceImport shop/web: exceeded quota: objects"
		},
		"joined by Cilium": func(f *serviceFacts) { annotate(f, "service.cilium.io/global", "true") },
		"joined, misspelt": func(f *serviceFacts) { annotate(f, v1alpha1.AnnotationJoin, "Sometimes") },
		"joined, no other exporter": func(f *serviceFacts) {
			annotate(f, v1alpha1.AnnotationJoin, "Always")
			f.setExporters(map[string]int{"id-home": 2})
		},
		"joined, falling back": func(f *serviceFacts) {
			annotate(f, v1alpha1.AnnotationJoin, "Fallback")
			f.readyEndpoints = 0
			f.setExporters(map[string]int{"id-home": 0, "id-cloud": 1})
		},
	}
}

// TestServiceReport compares the reports with testdata/service.txtar. Most cases record only the lines that differ from
// the report of a healthy Service.
func TestServiceReport(t *testing.T) {
	got := map[string]string{}
	render := func(f serviceFacts) string {
		report := newServiceReport(f)
		text := strings.Builder{}
		if err := report.print(&text); err != nil {
			t.Fatal(err)
		}
		if !report.OK {
			text.WriteString("(not ok)\n")
		}
		return text.String()
	}

	baseline := render(exportedServiceFacts())
	for name, change := range serviceCases() {
		f := exportedServiceFacts()
		change(&f)
		got[name] = render(f)
		if !slices.Contains([]string{"exported", "not exported", "only in another cluster",
			"namespace missing there"}, name) {
			got[name] = linesNotIn(got[name], baseline)
		}
	}
	golden.Compare(t, "service", got)
}
