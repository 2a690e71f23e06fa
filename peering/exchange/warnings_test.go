package exchange

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsfake "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1/fake"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// events describes the Events of namespace shop.
func (f *fixture) events() string {
	list, err := f.core.CoreV1().Events("shop").List(f.Context(), metav1.ListOptions{})
	f.must(nil, err)
	text := ""
	for _, e := range list.Items {
		text += fmt.Sprintf("%s %s %s/%s: %s\n", e.Type, e.Reason, e.InvolvedObject.Kind, e.InvolvedObject.Name, e.Message)
	}
	return text
}

func (f *fixture) exportCondition(name, kind string) func() string {
	return func() string {
		export, err := f.mcsClient.ServiceExports("shop").Get(f.Context(), name, metav1.GetOptions{})
		f.must(nil, err)
		return describe(export.Status.Conditions, kind)
	}
}

func (f *fixture) refusedToPeer() string {
	c, err := f.core.CoreV1().ConfigMaps(f.place.Namespace).Get(f.Context(), reportPrefix+v1alpha1.ExchangeProvider, metav1.GetOptions{})
	if err != nil {
		return err.Error()
	}
	return c.Data[refusedKey]
}

// refuseCreate makes creates of a resource fail until the returned function is called.
func (f *fixture) refuseCreate(resource string, err error) (allow func()) {
	var allowed atomic.Bool
	react := func(clienttesting.Action) (bool, runtime.Object, error) { return !allowed.Load(), nil, err }
	f.core.(*fake.Clientset).PrependReactor("create", resource, react)
	f.mcsClient.MulticlusterV1beta1Interface.(*mcsfake.FakeMulticlusterV1beta1).PrependReactor("create", resource, react)
	return func() { allowed.Store(true) }
}

func TestExchange_ReportsRefusedImport(t *testing.T) {
	for cause, err := range map[string]error{
		"exceeded quota": apierrors.NewForbidden(corev1.Resource("objects"), "web", errors.New("exceeded quota")),
		"webhook denied": &apierrors.StatusError{ErrStatus: metav1.Status{Code: http.StatusBadRequest, Message: "webhook denied"}},
	} {
		for _, resource := range []string{"serviceimports", "services", "endpointslices"} {
			t.Run(cause+" for "+resource, func(t *testing.T) {
				f := newFixture(t, peerMessage(t, "shop"))
				allow := f.refuseCreate(resource, err)
				e, stop := f.start()
				defer stop()

				e.Set(f.peer(nil))
				refusals := func() string { return e.Refusals("west") }
				f.expect("the Event", "Warning ImportFailed ServiceImport/web", f.events)
				f.expect("the cause in the Event", cause, f.events)
				f.expect("the Peering", cause, refusals)
				f.expect("the report to the peer", `["shop/web"]`, f.refusedToPeer)
				if resource != "serviceimports" {
					f.expect("the import", cause, f.importCondition("web", "Ready"))
				}

				allow()
				f.expect("the import afterwards", "True Ready", f.importCondition("web", "Ready"))
				f.expect("the Peering afterwards", "", refusals)
				f.expect("the report to the peer afterwards", "", f.refusedToPeer)
			})
		}
	}
}

func TestExchange_OwnImportRefused(t *testing.T) {
	f := newFixture(t)
	f.refuseCreate("serviceimports", apierrors.NewForbidden(corev1.Resource("objects"), "web", errors.New("exceeded quota")))
	f.export("web")
	e, stop := f.start()
	defer stop()
	e.Set(f.peer(nil))
	f.expect("the export", "False Failed: peers cannot connect: create ServiceImport shop/web", f.exportReady("web"))
}

func TestExchange_ReportsDeliveryPerPeer(t *testing.T) {
	f := newFixture(t)
	f.export("web")
	e, stop := f.start()
	defer stop()
	west := f.exportCondition("web", v1alpha1.ConditionExportPeerPrefix+"west")
	north := f.exportCondition("web",
		v1alpha1.ConditionExportPeerPrefix+"north")
	e.Set(f.peer(nil))
	e.Set(f.peer(func(p *Peer) {
		p.Name = "north"
		p.ClusterID = "id-north"
		p.Place = nil
		p.Why = "no answer"
	}))
	f.expect("a connected peer", "True Delivered", west)
	f.expect("an unreachable peer", "False SendFailed: no answer", north)

	report := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: f.place.Namespace, Name: reportPrefix + v1alpha1.ExchangeConsumer,
			Labels: map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeConsumer},
		},
		Data: map[string]string{missingKey: `["shop"]`},
	}
	f.must(f.core.CoreV1().ConfigMaps(report.Namespace).Create(t.Context(), report, metav1.CreateOptions{}))
	f.expect("a peer without the namespace", "False NamespaceMissing", west)
	report.Data = map[string]string{missingKey: "[]", refusedKey: `["shop/web"]`}
	f.must(f.core.CoreV1().ConfigMaps(report.Namespace).Update(t.Context(), report, metav1.UpdateOptions{}))
	f.expect("a peer that refuses the import", "False ImportRefused", west)

	export, err := f.mcsClient.ServiceExports("shop").Get(t.Context(), "web", metav1.GetOptions{})
	f.must(nil, err)
	export.Annotations = map[string]string{v1alpha1.AnnotationExportTo: "west"}
	f.must(f.mcsClient.ServiceExports("shop").Update(t.Context(), export, metav1.UpdateOptions{}))
	f.expect("a peer that is no longer addressed", "", north)
}

func TestExchange_ImportReadiness(t *testing.T) {
	f := newFixture(t)
	export := exportOf("web", 1, 1)
	f.write(v1alpha1.ExchangeConsumer, export)
	e, stop := f.start()
	defer stop()

	ready := f.importCondition("web", "Ready")
	e.Set(f.peer(nil))
	f.expect("at first", "True Ready", ready)
	e.Set(f.peer(func(p *Peer) { p.Down = true }))
	f.expect("with a dead exporter",
		"False ExportersUnreachable: the tunnel to every exporting cluster is down: see the condition TunnelUp of Peering west", ready)
	e.Set(f.peer(nil))
	f.expect("when it is back", "True Ready", ready)
	e.Set(f.peer(func(p *Peer) {
		p.Place = nil
		p.Silent = true
		p.Down = true
	}))

	f.expect("with a reconstructed export", "False ExportersUnreachable", ready)
	e.Set(f.peer(nil))
	f.write(v1alpha1.ExchangeConsumer, exportOf("web", 0, 0))
	f.expect("without pods", "False NoReadyEndpoints", ready)
	export.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal)
	f.write(v1alpha1.ExchangeConsumer, export)
	f.expect("with a node-local policy", "False InternalTrafficPolicyLocal", ready)
	f.export("web")
	f.addSlice("web", 0, 1)
	f.expect("our export under that policy", "False InternalTrafficPolicyLocal",
		f.exportCondition("web", v1alpha1.ConditionExportEffective))
	f.expect("our export's conflict", "Local of cluster west, the oldest export, is used; dropped: Cluster of this cluster",
		f.exportCondition("web", string(mcs.ServiceExportConditionConflict)))
	e.Set(f.peer(func(p *Peer) { p.Down = true }))
	f.expect("with a local endpoint", "True Ready", ready)
}

func TestExchange_ReportsUnknownPeer(t *testing.T) {
	f := newFixture(t)
	f.export("web")
	exportTo := func(peers string) {
		f.must(f.mcsClient.ServiceExports("shop").Update(t.Context(), &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop", Name: "web", CreationTimestamp: metav1.Unix(2000, 0),
			Annotations: map[string]string{v1alpha1.AnnotationExportTo: peers},
		}}, metav1.UpdateOptions{}))
	}

	exportTo("west, nroth")
	e, stop := f.start()
	defer stop()

	e.Set(f.peer(nil))
	effective := f.exportCondition("web", v1alpha1.ConditionExportEffective)
	f.expect("the condition", `False UnknownPeer: the annotation spillway.dev/export-to names "nroth"`, effective)
	f.expect("the Event", "Warning UnknownPeer ServiceExport/web", f.events)
	f.expect("the export to the other peer", "True Exported: exported to west", f.exportReady("web"))
	e.Set(f.peer(func(p *Peer) {
		p.Name = "nroth"
		p.ClusterID = "id-north"
		p.Place = nil
	}))
	f.expect("the condition once the Peering exists", "", effective)
}

func TestExchange_ReportsUnsupportedValues(t *testing.T) {
	service := func(name string, annotations map[string]string) *corev1.Service {
		return &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, Annotations: annotations},
			Spec:       corev1.ServiceSpec{ClusterIP: "10.96.0.1", Ports: []corev1.ServicePort{{Port: 8080}}},
		}
	}

	f := newFixture(t, service("web", map[string]string{"service.cilium.io/global": "true", "service.cilium.io/affinity": "remote"}),
		service("db", map[string]string{v1alpha1.AnnotationJoin: "Allways"}))
	e, stop := f.start()
	defer stop()

	e.Set(f.peer(nil))
	f.expect("an exported Service", `Warning UnsupportedValue Service/web: service.cilium.io/affinity: "remote"`, f.events)
	f.expect("its ServiceExport", "False UnsupportedValue", f.exportCondition("web", v1alpha1.ConditionExportEffective))
	f.expect("a Service without export or import", `Warning UnsupportedValue Service/db: spillway.dev/join: "Allways"`, f.events)
}

func TestWarningRecorder_Repeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		r := newWarningRecorder(zap.New(core))
		events := record.NewFakeRecorder(10)
		r.events = events
		warnings := warningsOn(serviceRef(nil, inShop("web")), clusterset.Warning{Reason: clusterset.ReasonImportFailed})
		check := func(when string, warnings []objectWarning, want int) {
			t.Helper()
			r.record(inShop("web"), warnings)
			if logs.Len() != want || len(events.Events) != want {
				t.Errorf("%s: %d log lines and %d Events, want %d", when, logs.Len(), len(events.Events), want)
			}
		}

		check("at first", warnings, 1)
		check("on a retry", warnings, 1)
		<-time.After(warningInterval) // virtual time
		check("before the Event expires", warnings, 2)
		check("when it is fixed", nil, 2)
		check("when it recurs", warnings, 3)
	})
}
