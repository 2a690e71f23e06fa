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
	"github.com/spillway-dev/spillway/internal/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// webExported is a Service that this cluster and cloud export to each other, with nothing wrong. west has other namespaces.
func webExported() serviceFacts {
	at := metav1.ObjectMeta{Namespace: "shop", Name: "web"}
	f := serviceFacts{context: "home", namespace: "shop", name: "web", ready: 2, contexts: map[string]string{"cloud": "cloud-admin"}}
	f.service = &corev1.Service{ObjectMeta: at, Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, Selector: map[string]string{"app": "web"}}}
	f.export = &mcs.ServiceExport{ObjectMeta: at}
	f.says(mcs.ServiceExportConditionValid, metav1.ConditionTrue, "")
	f.says(mcs.ServiceExportConditionReady, metav1.ConditionTrue, "exported to cloud")
	f.setDelivery("cloud", v1alpha1.ReasonExportDelivered, "")
	f.imported = &mcs.ServiceImport{ObjectMeta: at, Spec: mcs.ServiceImportSpec{Type: mcs.ClusterSetIP, IPs: []string{"10.96.0.9"}}}
	f.imported.Labels = map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeImport}
	f.clusters = exchanged.Clusters{Own: "id-home", Peerings: []v1alpha1.Peering{withPeer("cloud", "shop"), withPeer("west", "db")}}
	f.from("id-home", 2)
	f.from("id-cloud", 1)
	return f
}

// withPeer is a Peering that borrows, and exchanges the Services of a namespace.
func withPeer(name, namespace string) v1alpha1.Peering {
	return v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.PeeringSpec{
		ClusterID: "id-" + name, Borrow: &v1alpha1.Borrow{}, Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel},
		Services: &v1alpha1.ServiceExchange{Namespaces: []string{namespace}},
	}}
}

// says puts a condition on the ServiceExport.
func (f *serviceFacts) says(kind mcs.ServiceExportConditionType, status metav1.ConditionStatus, message string) {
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

// from adds endpoints of a cluster to the import, and one that is not ready.
func (f *serviceFacts) from(cluster string, ready int) {
	f.imported.Status.Clusters = append(f.imported.Status.Clusters, mcs.ClusterStatus{Cluster: cluster})
	s := discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{mcs.LabelSourceCluster: cluster}}}
	for i := range ready + 1 {
		s.Endpoints = append(s.Endpoints, discoveryv1.Endpoint{Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(i < ready)}})
	}
	f.endpoints = append(f.endpoints, s)
}

// only leaves an import with the endpoints of these clusters.
func (f *serviceFacts) only(clusters map[string]int) {
	f.imported.Status.Clusters, f.endpoints = nil, nil
	for _, cluster := range []string{"id-home", "id-cloud"} {
		if ready, ok := clusters[cluster]; ok {
			f.from(cluster, ready)
		}
	}
}

// unexported takes the ServiceExport and all that follows from it away.
func (f *serviceFacts) unexported() { f.export, f.imported, f.endpoints = nil, nil, nil }

// serviceStories are changes to webExported.
func serviceStories() map[string]func(*serviceFacts) {
	note := func(f *serviceFacts, key, value string) { f.service.Annotations = map[string]string{key: value} }
	return map[string]func(*serviceFacts){
		"exported": func(*serviceFacts) {},
		"exported by labels": func(f *serviceFacts) {
			f.export.Labels = map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeImplied}
		},
		"not exported": func(f *serviceFacts) { f.unexported() },
		"not exported, no Peering": func(f *serviceFacts) {
			f.unexported()
			f.clusters.Peerings = nil
		},
		"not exported, namespace not listed": func(f *serviceFacts) {
			f.unexported()
			lender := withPeer("north", "*") // it is told nowhere where this consumer is
			lender.Spec.Borrow, lender.Spec.Share, lender.Spec.Tunnel = nil, &v1alpha1.Share{}, nil
			f.namespace = "kube-system"
			f.clusters.Peerings = append(f.clusters.Peerings, lender)
		},
		"not exported, others do": func(f *serviceFacts) {
			f.export = nil
			f.only(map[string]int{"id-cloud": 1})
		},
		"labels ask in vain": func(f *serviceFacts) {
			f.unexported()
			f.service.Labels = map[string]string{"mirror.linkerd.io/exported": "true"}
			f.clusters.Peerings = f.clusters.Peerings[1:]
		},
		"labels ask, just now": func(f *serviceFacts) {
			f.unexported()
			f.service.Labels = map[string]string{"mirror.linkerd.io/exported": "true"}
		},
		"ExternalName, others export": func(f *serviceFacts) {
			f.export = nil
			f.only(map[string]int{"id-cloud": 1})
			f.service.Spec = corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "web.example.org"}
		},
		"not exported, another program does": func(f *serviceFacts) {
			f.export, f.off, f.imported.Labels, f.clusters.Peerings = nil, true, nil, nil
			f.only(map[string]int{"id-cloud": 1})
		},
		"ExternalName": func(f *serviceFacts) {
			f.unexported()
			f.service.Spec = corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "web.example.org"}
		},
		"exchange is off": func(f *serviceFacts) {
			f.unexported()
			f.off, f.clusters.Peerings = true, f.clusters.Peerings[1:]
		},
		"namespace of a tenant": func(f *serviceFacts) {
			f.unexported()
			f.tenant = true
		},
		"only in another cluster": func(f *serviceFacts) {
			f.service, f.export, f.ready = nil, nil, 0
			f.only(map[string]int{"id-cloud": 1})
		},
		"ServiceExport without a Service": func(f *serviceFacts) {
			f.service, f.imported, f.ready = nil, nil, 0
			f.says(mcs.ServiceExportConditionValid, metav1.ConditionFalse, "there is no Service web in this namespace: it is exported as soon as there is one")
			f.says(mcs.ServiceExportConditionReady, metav1.ConditionFalse, "there is nothing to export")
		},
		"ServiceExport without a Service, others export": func(f *serviceFacts) {
			f.service, f.ready = nil, 0
			f.only(map[string]int{"id-cloud": 1})
			f.says(mcs.ServiceExportConditionValid, metav1.ConditionFalse, "there is no Service web in this namespace: it is exported as soon as there is one")
		},
		"new": func(f *serviceFacts) {
			f.imported, f.export.Status.Conditions = nil, nil
		},
		"new, no controller": func(f *serviceFacts) {
			f.imported, f.export.Status.Conditions, f.idle = nil, nil, "there is no Lease spillway-system/spillwayd"
		},
		"controller away": func(f *serviceFacts) { f.idle = "there is no Lease spillway-system/spillwayd" },
		"for nobody": func(f *serviceFacts) {
			f.clusters.Peerings = f.clusters.Peerings[1:]
			f.only(map[string]int{"id-home": 2})
			f.says(mcs.ServiceExportConditionReady, metav1.ConditionFalse, "no peer gets it: list the namespace shop in spec.services.namespaces of a Peering")
		},
		"for one peer": func(f *serviceFacts) {
			f.clusters.Peerings = append(f.clusters.Peerings, withPeer("north", "*"))
			f.export.Annotations = map[string]string{v1alpha1.AnnotationExportTo: "cloud, south"}
		},
		"namespace missing there": func(f *serviceFacts) {
			f.clusters.Peerings = append(f.clusters.Peerings, withPeer("north", "*"), withPeer("south", "*"))
			f.says(mcs.ServiceExportConditionReady, metav1.ConditionTrue,
				"exported to cloud. north, south: no namespace shop there, so that nothing is imported until somebody makes it")
			f.setDelivery("north", v1alpha1.ReasonExportNamespaceMissing, "")
			f.setDelivery("south", v1alpha1.ReasonExportNamespaceMissing, "")
		},
		"on its way": func(f *serviceFacts) {
			f.clusters.Peerings = append(f.clusters.Peerings, withPeer("north", "*"), withPeer("south", "*"))
			f.says(mcs.ServiceExportConditionReady, metav1.ConditionFalse, "not known yet to north: the peer has not answered yet; south: on its way")
			f.setDelivery("north", v1alpha1.ReasonExportSendFailed, "the peer has not answered yet")
			f.setDelivery("south", v1alpha1.ReasonExportPending, "on its way")
		},
		"new peer": func(f *serviceFacts) { f.clusters.Peerings = append(f.clusters.Peerings, withPeer("north", "*")) },
		"older controller": func(f *serviceFacts) {
			meta.RemoveStatusCondition(&f.export.Status.Conditions, v1alpha1.ConditionExportPeerPrefix+"cloud")
		},
		"older controller, not ready": func(f *serviceFacts) {
			meta.RemoveStatusCondition(&f.export.Status.Conditions, v1alpha1.ConditionExportPeerPrefix+"cloud")
			f.says(mcs.ServiceExportConditionReady, metav1.ConditionFalse, "not known yet to cloud: on its way")
		},
		"conflict": func(f *serviceFacts) {
			f.says(mcs.ServiceExportConditionConflict, metav1.ConditionTrue, "ports: 80/TCP of the oldest export, in cluster id-cloud, counts; 1 of 2 clusters differ")
		},
		"conflict with this one": func(f *serviceFacts) {
			f.says(mcs.ServiceExportConditionConflict, metav1.ConditionTrue, "ports: 80/TCP of the oldest export, in cluster id-home, counts; 1 of 2 clusters differ")
		},
		"pods of one cluster not ready": func(f *serviceFacts) { f.only(map[string]int{"id-home": 2, "id-cloud": 0}) },
		"tunnel down": func(f *serviceFacts) {
			f.only(map[string]int{"id-home": 2, "id-cloud": 0})
			f.clusters.Peerings[0].Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonNoHandshake}}
		},
		"no pod ready": func(f *serviceFacts) {
			f.ready = 0
			f.only(map[string]int{"id-home": 0, "id-cloud": 0})
		},
		"other addresses": func(f *serviceFacts) {
			f.imported.Spec.IPs = nil
			f.imported.Status.Conditions = []metav1.Condition{{Type: string(mcs.ServiceImportConditionReady), Status: metav1.ConditionFalse,
				Message: "the exported Service has [IPv6] addresses only, and Services of this cluster have none of these"}}
		},
		"headless": func(f *serviceFacts) { f.imported.Spec.Type, f.imported.Spec.IPs = mcs.Headless, nil },
		"managed by another program": func(f *serviceFacts) {
			f.imported.Labels = nil
		},
		"few rights":       func(f *serviceFacts) { f.clusters = exchanged.Clusters{Unread: true} },
		"joined, fallback": func(f *serviceFacts) { note(f, v1alpha1.AnnotationJoin, "fallback") },
		"joined, a share":  func(f *serviceFacts) { note(f, v1alpha1.AnnotationJoin, "20%") },
		"joined by Cilium, misspelt": func(f *serviceFacts) {
			note(f, v1alpha1.AnnotationJoin, "120%")
			f.service.Annotations["service.cilium.io/global"] = "true"
		},
		"joined by Cilium, remote affinity": func(f *serviceFacts) {
			f.service.Annotations = map[string]string{"service.cilium.io/global": "true", "service.cilium.io/affinity": "remote"}
		},
		"joined, node-local": func(f *serviceFacts) {
			note(f, v1alpha1.AnnotationJoin, "Always")
			f.service.Spec.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal)
		},
		"joined, port dropped": func(f *serviceFacts) {
			note(f, v1alpha1.AnnotationJoin, "Always")
			f.service.Spec.Ports = []corev1.ServicePort{{Name: "http", Port: 80}}
			f.imported.Spec.Ports = []mcs.ServicePort{{Name: "http", Protocol: corev1.ProtocolTCP, Port: 80}}
			f.endpoints[1].Ports = []discoveryv1.EndpointPort{{Name: ptr.To("dropped-tcp-8080")}}
		},
		"node-local": func(f *serviceFacts) {
			f.imported.Spec.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal)
		},
		"node-local, only in another cluster": func(f *serviceFacts) {
			f.service, f.export, f.ready = nil, nil, 0
			f.only(map[string]int{"id-cloud": 1})
			f.imported.Spec.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal)
		},
		"only exporter unreachable": func(f *serviceFacts) {
			f.service, f.export, f.ready = nil, nil, 0
			f.only(map[string]int{"id-cloud": 0})
			f.imported.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: metav1.ConditionFalse, Reason: "ExportersUnreachable"}}
			f.clusters.Peerings[0].Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonNoHandshake}}
		},
		"import refused": func(f *serviceFacts) {
			f.unexported()
			f.service, f.refused = nil, "create ServiceImport shop/web: exceeded quota: objects"
		},
		"joined by Cilium": func(f *serviceFacts) { note(f, "service.cilium.io/global", "true") },
		"joined, misspelt": func(f *serviceFacts) { note(f, v1alpha1.AnnotationJoin, "Sometimes") },
		"joined, but alone": func(f *serviceFacts) {
			note(f, v1alpha1.AnnotationJoin, "Always")
			f.only(map[string]int{"id-home": 2})
		},
		"joined, and needed": func(f *serviceFacts) {
			note(f, v1alpha1.AnnotationJoin, "Fallback")
			f.ready = 0
			f.only(map[string]int{"id-home": 0, "id-cloud": 1})
		},
	}
}

// TestTellService compares what explain says of Services with testdata/service.txtar.
func TestTellService(t *testing.T) {
	got := map[string]string{}
	said := func(f serviceFacts) string {
		story := tellService(f)
		text := strings.Builder{}
		if err := story.print(&text); err != nil {
			t.Fatal(err)
		}
		if !story.OK {
			text.WriteString("(not ok)\n")
		}
		return text.String()
	}
	usual := said(webExported())
	for name, change := range serviceStories() {
		f := webExported()
		change(&f)
		if got[name] = said(f); !slices.Contains([]string{"exported", "not exported", "only in another cluster", "namespace missing there"}, name) {
			got[name] = without(got[name], usual)
		}
	}
	golden.Compare(t, "service", got)
}
