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
func (b *bench) events() string {
	list, err := b.core.CoreV1().Events("shop").List(b.Context(), metav1.ListOptions{})
	b.must(nil, err)
	text := ""
	for _, e := range list.Items {
		text += fmt.Sprintf("%s %s %s/%s: %s\n", e.Type, e.Reason, e.InvolvedObject.Kind, e.InvolvedObject.Name, e.Message)
	}
	return text
}

func (b *bench) exportCondition(name, kind string) func() string {
	return func() string {
		export, err := b.kinds.ServiceExports("shop").Get(b.Context(), name, metav1.GetOptions{})
		b.must(nil, err)
		return describe(export.Status.Conditions, kind)
	}
}

func (b *bench) refusedToPeer() string {
	c, err := b.core.CoreV1().ConfigMaps(b.place.Namespace).Get(b.Context(), missingPrefix+v1alpha1.ExchangeProvider, metav1.GetOptions{})
	if err != nil {
		return err.Error()
	}
	return c.Data[refusedKey]
}

// refuseCreate makes creates of a resource fail until the returned function is called.
func (b *bench) refuseCreate(resource string, err error) (allow func()) {
	var allowed atomic.Bool
	react := func(clienttesting.Action) (bool, runtime.Object, error) { return !allowed.Load(), nil, err }
	b.core.(*fake.Clientset).PrependReactor("create", resource, react)
	b.kinds.MulticlusterV1beta1Interface.(*mcsfake.FakeMulticlusterV1beta1).PrependReactor("create", resource, react)
	return func() { allowed.Store(true) }
}

func TestExchange_ReportsRefusedImport(t *testing.T) {
	for cause, err := range map[string]error{
		"exceeded quota": apierrors.NewForbidden(corev1.Resource("objects"), "web", errors.New("exceeded quota")),
		"webhook denied": &apierrors.StatusError{ErrStatus: metav1.Status{Code: http.StatusBadRequest, Message: "webhook denied"}},
	} {
		for _, resource := range []string{"serviceimports", "services", "endpointslices"} {
			t.Run(cause+" for "+resource, func(t *testing.T) {
				b := newBench(t, letter(t, "shop"))
				allow := b.refuseCreate(resource, err)
				e, end := b.begin()
				defer end()
				e.Set(b.peer(nil))
				refusals := func() string { return e.Refusals("west") }
				b.expect("the Event", "Warning ImportFailed ServiceImport/web", b.events)
				b.expect("the cause in the Event", cause, b.events)
				b.expect("the Peering", cause, refusals)
				b.expect("the report to the peer", `["shop/web"]`, b.refusedToPeer)
				if resource != "serviceimports" {
					b.expect("the import", cause, b.importCondition("web", "Ready"))
				}
				allow()
				b.expect("the import afterwards", "True Ready", b.importCondition("web", "Ready"))
				b.expect("the Peering afterwards", "", refusals)
				b.expect("the report to the peer afterwards", "", b.refusedToPeer)
			})
		}
	}
}

func TestExchange_OwnImportRefused(t *testing.T) {
	b := newBench(t)
	b.refuseCreate("serviceimports", apierrors.NewForbidden(corev1.Resource("objects"), "web", errors.New("exceeded quota")))
	b.export("web")
	e, end := b.begin()
	defer end()
	e.Set(b.peer(nil))
	b.expect("the export", "False Failed: peers cannot connect: create ServiceImport shop/web", b.exportReady("web"))
}

func TestExchange_ReportsDeliveryPerPeer(t *testing.T) {
	b := newBench(t)
	b.export("web")
	e, end := b.begin()
	defer end()
	west, north := b.exportCondition("web", v1alpha1.ConditionExportPeerPrefix+"west"), b.exportCondition("web", v1alpha1.ConditionExportPeerPrefix+"north")
	e.Set(b.peer(nil))
	e.Set(b.peer(func(p *Peer) { p.Name, p.ClusterID, p.Place, p.Why = "north", "id-north", nil, "no answer" }))
	b.expect("a connected peer", "True Delivered", west)
	b.expect("an unreachable peer", "False SendFailed: no answer", north)

	report := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: b.place.Namespace, Name: missingPrefix + v1alpha1.ExchangeConsumer,
			Labels: map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeConsumer},
		},
		Data: map[string]string{missingKey: `["shop"]`},
	}
	b.must(b.core.CoreV1().ConfigMaps(report.Namespace).Create(t.Context(), report, metav1.CreateOptions{}))
	b.expect("a peer without the namespace", "False NamespaceMissing", west)
	report.Data = map[string]string{missingKey: "[]", refusedKey: `["shop/web"]`}
	b.must(b.core.CoreV1().ConfigMaps(report.Namespace).Update(t.Context(), report, metav1.UpdateOptions{}))
	b.expect("a peer that refuses the import", "False ImportRefused", west)

	export, err := b.kinds.ServiceExports("shop").Get(t.Context(), "web", metav1.GetOptions{})
	b.must(nil, err)
	export.Annotations = map[string]string{v1alpha1.AnnotationExportTo: "west"}
	b.must(b.kinds.ServiceExports("shop").Update(t.Context(), export, metav1.UpdateOptions{}))
	b.expect("a peer that is no longer addressed", "", north)
}

func TestExchange_ImportReadiness(t *testing.T) {
	b := newBench(t)
	export := exportOf("web", 1, 1)
	b.write(v1alpha1.ExchangeConsumer, export)
	e, end := b.begin()
	defer end()
	ready := b.importCondition("web", "Ready")
	e.Set(b.peer(nil))
	b.expect("at first", "True Ready", ready)
	e.Set(b.peer(func(p *Peer) { p.Down = true }))
	b.expect("with a dead exporter", "False ExportersUnreachable: the tunnel to every exporting cluster is down: see the condition TunnelUp of Peering west", ready)
	e.Set(b.peer(nil))
	b.expect("when it is back", "True Ready", ready)
	e.Set(b.peer(func(p *Peer) { p.Place, p.Silent, p.Down = nil, true, true }))
	b.expect("with an exporter that is only remembered", "False ExportersUnreachable", ready)
	e.Set(b.peer(nil))
	b.write(v1alpha1.ExchangeConsumer, exportOf("web", 0, 0))
	b.expect("without pods", "False NoReadyEndpoints", ready)
	export.InternalTrafficPolicy = ptr.To(corev1.ServiceInternalTrafficPolicyLocal)
	b.write(v1alpha1.ExchangeConsumer, export)
	b.expect("with a node-local policy", "False InternalTrafficPolicyLocal", ready)
	b.export("web")
	b.addSlice("web", 0, 1)
	b.expect("our export under that policy", "False InternalTrafficPolicyLocal", b.exportCondition("web", v1alpha1.ConditionExportEffective))
	b.expect("our export's conflict", "Local of cluster west, the oldest export, is used; dropped: Cluster of this cluster",
		b.exportCondition("web", string(mcs.ServiceExportConditionConflict)))
	e.Set(b.peer(func(p *Peer) { p.Down = true }))
	b.expect("with a local endpoint", "True Ready", ready)
}

func TestExchange_ReportsUnknownPeer(t *testing.T) {
	b := newBench(t)
	b.export("web")
	exportTo := func(peers string) {
		b.must(b.kinds.ServiceExports("shop").Update(t.Context(), &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop", Name: "web", CreationTimestamp: metav1.Unix(2000, 0), Annotations: map[string]string{v1alpha1.AnnotationExportTo: peers},
		}}, metav1.UpdateOptions{}))
	}
	exportTo("west, nroth")
	e, end := b.begin()
	defer end()
	e.Set(b.peer(nil))
	effective := b.exportCondition("web", v1alpha1.ConditionExportEffective)
	b.expect("the condition", `False UnknownPeer: the annotation spillway.dev/export-to names "nroth"`, effective)
	b.expect("the Event", "Warning UnknownPeer ServiceExport/web", b.events)
	b.expect("the export to the other peer", "True Exported: exported to west", b.exportReady("web"))
	e.Set(b.peer(func(p *Peer) { p.Name, p.ClusterID, p.Place = "nroth", "id-north", nil }))
	b.expect("the condition once the Peering exists", "", effective)
}

func TestExchange_ReportsUnsupportedValues(t *testing.T) {
	service := func(name string, annotations map[string]string) *corev1.Service {
		return &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, Annotations: annotations},
			Spec:       corev1.ServiceSpec{ClusterIP: "10.96.0.1", Ports: []corev1.ServicePort{{Port: 8080}}},
		}
	}
	b := newBench(t, service("web", map[string]string{"service.cilium.io/global": "true", "service.cilium.io/affinity": "remote"}),
		service("db", map[string]string{v1alpha1.AnnotationJoin: "Allways"}))
	e, end := b.begin()
	defer end()
	e.Set(b.peer(nil))
	b.expect("an exported Service", `Warning UnsupportedValue Service/web: service.cilium.io/affinity: "remote"`, b.events)
	b.expect("its ServiceExport", "False UnsupportedValue", b.exportCondition("web", v1alpha1.ConditionExportEffective))
	b.expect("a Service without export or import", `Warning UnsupportedValue Service/db: spillway.dev/join: "Allways"`, b.events)
}

func TestWarningRecorder_Repeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		r, events := newWarningRecorder(zap.New(core)), record.NewFakeRecorder(10)
		r.events = events
		warnings := warningsOn(serviceRef(nil, inShop("web")), clusterset.Warning{Reason: clusterset.ReasonImportFailed})
		check := func(when string, warnings []objectWarning, want int) {
			t.Helper()
			if r.record(inShop("web"), warnings); logs.Len() != want || len(events.Events) != want {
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
