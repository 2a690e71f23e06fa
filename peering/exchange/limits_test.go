package exchange

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func inShop(name string) types.NamespacedName {
	return types.NamespacedName{Namespace: "shop", Name: name}
}

// podEndpoints returns endpoints with consecutive addresses in 10.1.0.0/16.
func podEndpoints(first, count int) (out []discoveryv1.Endpoint) {
	for n := first; n < first+count; n++ {
		out = append(out, discoveryv1.Endpoint{Addresses: []string{netip.AddrFrom4([4]byte{10, 1, byte(n >> 8), byte(n)}).String()}})
	}
	return out
}

// exportOf returns an export in namespace shop with count slices of equal size.
func exportOf(name string, count, each int) clusterset.Export {
	export := clusterset.Export{
		Namespace: "shop", Name: name, Created: metav1.Unix(1000, 0), Type: mcs.ClusterSetIP,
		Ports: []mcs.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80}},
	}
	for n := range count {
		export.Slices = append(export.Slices, clusterset.Slice{Name: fmt.Sprint(name, "-", n),
			AddressType: discoveryv1.AddressTypeIPv4, Endpoints: podEndpoints(n*each, each)})
	}
	return export
}

func (f *fixture) must(_ any, err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// expect waits until a description of the state contains want. An empty want must match exactly.
func (f *fixture) expect(what, want string, state func() string) {
	f.Helper()
	var got string
	if err := wait.PollUntilContextTimeout(f.Context(), 10*time.Millisecond, 20*time.Second, true, func(context.Context) (bool, error) {
		got = state()
		return got == want || (want != "" && strings.Contains(got, want)), nil
	}); err != nil {
		f.Fatalf("%s: %q, want %q", what, got, want)
	}
}

// write stores an export as the message of one side.
func (f *fixture) write(side string, export clusterset.Export) {
	f.Helper()
	text, err := json.Marshal(export)
	f.must(nil, err)
	c := peerMessage(f.T, "shop")
	c.Name = messageName(inShop(export.Name), side)
	c.Labels[v1alpha1.LabelExchange] = side
	c.Annotations[v1alpha1.AnnotationExchanged] = inShop(export.Name).String()
	c.Data[exportKey] = string(text)

	configMaps := f.core.CoreV1().ConfigMaps(f.place.Namespace)
	if _, err = configMaps.Create(f.Context(), c, metav1.CreateOptions{}); apierrors.IsAlreadyExists(err) {
		_, err = configMaps.Update(f.Context(), c, metav1.UpdateOptions{})
	}
	f.must(nil, err)
}

// addSlice gives a local Service more endpoints.
func (f *fixture) addSlice(service string, first, count int) {
	f.Helper()
	f.must(f.core.DiscoveryV1().EndpointSlices("shop").Create(f.Context(), &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(service, "-", first),
			Labels: map[string]string{discoveryv1.LabelServiceName: service}},
		AddressType: discoveryv1.AddressTypeIPv4, Endpoints: podEndpoints(first, count),
	}, metav1.CreateOptions{}))
}

// export creates and exports a local Service.
func (f *fixture) export(name string) {
	f.Helper()
	f.must(f.core.CoreV1().Services("shop").Create(f.Context(), &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       corev1.ServiceSpec{ClusterIP: "10.96.0.1", Ports: []corev1.ServicePort{{Port: 80}}},
	}, metav1.CreateOptions{}))
	f.must(f.mcsClient.ServiceExports("shop").Create(f.Context(), &mcs.ServiceExport{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, CreationTimestamp: metav1.Unix(2000, 0)},
	}, metav1.CreateOptions{}))
}

// imported describes the slices of an import that come from a cluster.
func (f *fixture) imported(name, cluster string) func() string {
	return func() string {
		list, err := f.core.DiscoveryV1().EndpointSlices("shop").List(f.Context(), metav1.ListOptions{
			LabelSelector: mcs.LabelServiceName + "=" + name + "," + mcs.LabelSourceCluster + "=" + cluster,
		})
		f.must(nil, err)

		var size clusterset.Size
		var peers []string
		for _, s := range list.Items {
			size.Add(s.Endpoints)
			peers = append(peers, exportedTo(&s)...)
		}
		return fmt.Sprintf("<%d slices, %d addresses> open to %v", size.Slices, size.Addresses, slices.Compact(peers))
	}
}

// sentToPeer describes this cluster's message for a Service. It is empty if there is none.
func (f *fixture) sentToPeer(name string) func() string {
	return func() string {
		c, err := f.core.CoreV1().ConfigMaps(f.place.Namespace).Get(f.Context(),
			messageName(inShop(name), v1alpha1.ExchangeProvider), metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return ""
		}
		export, err := decode(c.Data[exportKey], inShop(name))
		f.must(nil, err)
		return fmt.Sprintf("<%d endpoints>", clusterset.CountReadyPods(export.Slices))
	}
}

func describe(conditions []metav1.Condition, kind string) string {
	if c := meta.FindStatusCondition(conditions, kind); c != nil {
		return fmt.Sprintf("%s %s: %s", c.Status, c.Reason, c.Message)
	}
	return ""
}

func (f *fixture) exportReady(name string) func() string {
	return func() string {
		export, err := f.mcsClient.ServiceExports("shop").Get(f.Context(), name, metav1.GetOptions{})
		f.must(nil, err)
		return describe(export.Status.Conditions, string(mcs.ServiceExportConditionReady))
	}
}

func (f *fixture) importCondition(name, kind string) func() string {
	return func() string {
		have, err := f.mcsClient.ServiceImports("shop").Get(f.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		return describe(have.Status.Conditions, kind)
	}
}

func (f *fixture) importNames() string {
	list, err := f.mcsClient.ServiceImports("shop").List(f.Context(), metav1.ListOptions{})
	f.must(nil, err)
	var names []string
	for _, have := range list.Items {
		if len(have.Status.Clusters) > 0 {
			names = append(names, have.Name)
		}
	}
	slices.Sort(names)
	return fmt.Sprint(names)
}

// TestExchange_RefusedWrite: a write that the API server refuses does not keep our pods open, nor the other endpoints
// stale.
func TestExchange_RefusedWrite(t *testing.T) {
	for name, refuses := range map[string]func(runtime.Object) bool{
		"one slice of the peer": func(o runtime.Object) bool {
			s, ok := o.(*discoveryv1.EndpointSlice)
			return ok && s.Annotations[v1alpha1.AnnotationExchanged] == "web-0" && s.Labels[mcs.LabelSourceCluster] == "id-west"
		},
		"the Service": func(o runtime.Object) bool {
			_, ok := o.(*corev1.Service)
			return ok
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			var refusing atomic.Bool
			f.core.(*fake.Clientset).PrependReactor("*", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
				write, ok := a.(clienttesting.CreateAction) // also updates
				return ok && refusing.Load() &&
					refuses(write.GetObject()), nil, apierrors.NewInvalid(schema.GroupKind{Kind: "Object"}, "refused", nil)
			})

			f.export("web")
			f.addSlice("web", 0, 1)
			e, stop := f.start()
			defer stop()

			e.Set(f.peer(nil))
			f.expect("our endpoints", "open to [west]", f.imported("web", "id-own"))
			refusing.Store(true)
			theirs := exportOf("web", 8, 1)
			theirs.Ports[0].Port = 81
			f.write(v1alpha1.ExchangeConsumer, theirs)
			f.expect("the import", "False Pending", f.importCondition("web", string(mcs.ServiceImportConditionReady)))

			want := map[string]string{"one slice of the peer": "<7 slices", "the Service": "<8 slices"}[name]
			f.expect("the peer's other endpoints", want, f.imported("web", "id-west"))
			f.must(nil, f.mcsClient.ServiceExports("shop").Delete(t.Context(), "web", metav1.DeleteOptions{}))
			f.expect("our endpoints without the export", "<0 slices", f.imported("web", "id-own"))
		})
	}
}

// TestExchange_RevokesDespiteErrors: our pods are closed to a peer even if their slice cannot be deleted.
func TestExchange_RevokesDespiteErrors(t *testing.T) {
	f := newFixture(t)
	var refusing atomic.Bool
	f.core.(*fake.Clientset).PrependReactor("delete", "endpointslices", func(clienttesting.Action) (bool, runtime.Object, error) {
		return refusing.Load(), nil, errors.New("refused")
	})
	f.export("web")
	f.addSlice("web", 0, 1)

	e, stop := f.start()
	defer stop()

	e.Set(f.peer(nil))
	f.expect("our endpoints", "open to [west]", f.imported("web", "id-own"))
	refusing.Store(true)
	f.must(nil, f.mcsClient.ServiceExports("shop").Delete(t.Context(), "web", metav1.DeleteOptions{}))
	f.expect("our endpoints without the export", "<1 slices, 1 addresses> open to []", f.imported("web", "id-own"))
}

// Exports beyond the limit are refused and reported. Existing imports stay, even after a restart with a lower limit.
func TestExchange_MaxImports(t *testing.T) {
	f := newFixture(t)
	var changes atomic.Int32
	limited := func(n int) Peer {
		return f.peer(func(p *Peer) {
			p.MaxImports = n
			p.Changed = func() { changes.Add(1) }
		})
	}
	withdraw := func(name string) {
		f.must(nil, f.core.CoreV1().ConfigMaps(f.place.Namespace).Delete(t.Context(),
			messageName(inShop(name), v1alpha1.ExchangeConsumer), metav1.DeleteOptions{}))
	}
	for _, name := range []string{"x", "y", "z"} {
		f.write(v1alpha1.ExchangeConsumer, exportOf(name, 1, 1))
	}
	e, stop := f.start()
	e.Set(f.peer(nil))
	f.expect("imports", "[x y z]", f.importNames)
	stop()

	f.write(v1alpha1.ExchangeConsumer, exportOf("a", 1, 1))
	e, stop = f.start()
	defer stop()
	refusals := func() string { return e.Refusals("west") }
	e.Set(limited(2))
	f.expect("refusals", `1 of the peer's exports refused, such as "shop/a": the limit of 2 imports`, refusals)
	f.expect("the report to the peer", `["shop/a"]`, func() string {
		c, _ := f.core.CoreV1().ConfigMaps(f.place.Namespace).Get(t.Context(), reportPrefix+v1alpha1.ExchangeProvider, metav1.GetOptions{})
		return c.Data[refusedKey]
	})
	f.expect("imports at the limit", "[x y z]", f.importNames)
	withdraw("x")
	f.expect("imports still at the limit", "[y z]", f.importNames)
	withdraw("y")
	f.expect("imports below the limit", "[a z]", f.importNames)
	f.expect("refusals below the limit", "", refusals)
	f.write(v1alpha1.ExchangeConsumer, exportOf("b", 1, 1))
	f.expect("refusals of a new export", "shop/b", refusals)
	e.Set(limited(3))
	f.expect("imports with a higher limit", "[a b z]", f.importNames)
	if got := changes.Load(); got != 4 {
		t.Errorf("the controller was notified %d times, want 4", got)
	}
}

// TestExchange_ExporterLearnsOfRefusal: a ServiceExport is not ready while the peer refuses to import it.
func TestExchange_ExporterLearnsOfRefusal(t *testing.T) {
	f := newFixture(t, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "spillway-tenant-west", Name: reportPrefix + v1alpha1.ExchangeConsumer,
			Labels: map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeConsumer},
		},
		Data: map[string]string{missingKey: "[]", refusedKey: `["shop/web"]`},
	})

	f.export("web")
	e, stop := f.start()
	defer stop()

	e.Set(f.peer(nil))
	f.expect("the ServiceExport", "False Pending: not known yet to west: it refuses the import", f.exportReady("web"))
}

// TestExchange_MaxSize: only a part of an export with too many slices is imported. An import that is already larger
// keeps its size.
func TestExchange_MaxSize(t *testing.T) {
	limit := clusterset.MaxSize().Slices
	seen := exportOf("old", limit+5, 1).Translate(newFixture(t).peer(nil).Seen.Map, false)
	old := clusterset.Merge([]clusterset.ClusterExport{{Cluster: "id-west", Export: seen}})
	var existing []runtime.Object
	for _, s := range old.EndpointSlices(old.ServiceImport(nil), "id-own", "") {
		existing = append(existing, s)
	}

	f := newFixture(t, existing...)
	f.write(v1alpha1.ExchangeConsumer, exportOf("old", limit+7, 1))
	e, stop := f.start()
	defer stop()

	e.Set(f.peer(nil))
	f.expect("the import", "False ExportTooLarge: 2 endpoints of west are not imported",
		f.importCondition("old", v1alpha1.ConditionExportComplete))
	f.expect("its endpoints", fmt.Sprintf("<%d slices", limit+5), f.imported("old", "id-west"))
	f.write(v1alpha1.ExchangeConsumer, exportOf("old", limit, 1))
	f.expect("the import within the limit", "", f.importCondition("old", v1alpha1.ConditionExportComplete))
	f.expect("the limit afterwards", fmt.Sprint(clusterset.MaxSize()),
		func() string { return fmt.Sprint(e.sizeLimit(inShop("old"), "id-west")) })
}

// TestExchange_GrowsTooLarge: the peer never keeps an outdated export. It gets a part of one that is too large, and
// loses one that is invalid.
func TestExchange_GrowsTooLarge(t *testing.T) {
	f := newFixture(t)
	f.export("web")
	f.addSlice("web", 0, 1)
	e, stop := f.start()
	defer stop()

	e.Set(f.peer(nil))
	f.expect("the export", "<1 endpoints>", f.sentToPeer("web"))
	export, err := f.mcsClient.ServiceExports("shop").Get(t.Context(), "web", metav1.GetOptions{})
	f.must(nil, err)
	setLabels := func(labels map[string]string) {
		export.ResourceVersion = ""
		export.Spec.ExportedLabels = labels
		f.must(f.mcsClient.ServiceExports("shop").Update(t.Context(), export, metav1.UpdateOptions{}))
	}

	setLabels(map[string]string{"not a key": ""})
	f.expect("the invalid export", "", f.sentToPeer("web"))
	f.expect("its ServiceExport", `label "not a key"`, f.exportReady("web"))
	for n := range 5 {
		f.addSlice("web", 1+n*1000, 1000)
	}

	setLabels(nil)
	f.expect("the large export", "<5000 endpoints>", f.sentToPeer("web"))
	f.expect("its ServiceExport", "True Exported: exported to west. 1 endpoints are omitted", f.exportReady("web"))
}

// TestEncode_Bytes: an export within the number of endpoints is cut down until it fits into a ConfigMap, and keeps
// ready endpoints first.
func TestEncode_Bytes(t *testing.T) {
	export := exportOf("web", 5, 1000)
	for i, s := range export.Slices {
		for j := range s.Endpoints {
			s.Endpoints[j].Hostname = ptr.To(strings.Repeat("h", 63))
			s.Endpoints[j].Zone = ptr.To(strings.Repeat("z", 63))
			s.Endpoints[j].Conditions = discoveryv1.EndpointConditions{Ready: ptr.To(i == 4), Serving: ptr.To(i == 4),
				Terminating: ptr.To(false)}
		}
	}

	text, omitted, err := encode(export)
	if err != nil || omitted == 0 || len(text) > maxMessageBytes {
		t.Fatalf("%d bytes without %d endpoints: %v", len(text), omitted, err)
	}
	if got, err := decode(text, inShop("web")); err != nil || clusterset.CountReadyPods(got.Slices) != 1000 {
		t.Errorf("%d ready endpoints (%v), want all 1000", clusterset.CountReadyPods(got.Slices), err)
	}

	export = exportOf("web", 1, 1)
	export.TrafficDistribution = ptr.To(strings.Repeat("x", maxMessageBytes))
	if _, _, err := encode(export); !errors.Is(err, ErrTooLarge) {
		t.Errorf("an export that is too large without endpoints: %v", err)
	}
}

// A peer without namespaces deletes this cluster's messages, including those of an earlier process.
func TestExchange_Withdraws(t *testing.T) {
	f := newFixture(t)
	f.write(v1alpha1.ExchangeProvider, exportOf("web", 1, 1))
	f.export("web")
	e, stop := f.start()
	defer stop()
	e.Set(f.peer(func(p *Peer) { p.Namespaces = nil }))
	f.expect("the export", "", f.sentToPeer("web"))
}

// A syncer that never had an exchange namespace shuts its queue down too.
func TestExchange_ReplacedPeerSyncer(t *testing.T) {
	f := newFixture(t)
	e, stop := f.start()
	defer stop()
	e.Set(f.peer(func(p *Peer) { p.Place = nil }))
	replaced := e.peerSyncers()[0]
	e.Set(f.peer(nil))
	f.expect("the queue is shut down", "true", func() string { return fmt.Sprint(replaced.sendQueue.ShuttingDown()) })
}

// The cache holds a bounded amount of the peer's data, which does not crowd out this cluster's messages.
func TestCacheBudget(t *testing.T) {
	budget := &cacheBudget{theirs: v1alpha1.ExchangeConsumer, sizes: map[string]messageSize{}, used: map[bool]int{}}
	large := strings.Repeat("x", 1<<20)
	kept := func(n int, side string) bool {
		c := &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(n), Labels: map[string]string{v1alpha1.LabelExchange: side},
				Annotations: map[string]string{v1alpha1.AnnotationExchanged: large}},
			Data: map[string]string{exportKey: large, "unread": large}, BinaryData: map[string][]byte{"unread": {1}},
		}

		budget.trim(c)
		budget.trim(c)
		if len(c.Data) > 1 || c.BinaryData != nil || c.Annotations[v1alpha1.AnnotationExchanged] != "" {
			t.Fatal("the cache keeps fields that are not read")
		}
		return c.Data != nil
	}

	const fit = maxCachedBytes >> 20
	for n := range fit + 1 {
		if got := kept(n, v1alpha1.ExchangeConsumer); got != (n < fit) {
			t.Errorf("ConfigMap %d: data kept %t", n, got)
		}
	}

	if !kept(0, v1alpha1.ExchangeConsumer) || !kept(-1, v1alpha1.ExchangeProvider) {
		t.Error("an update, or this cluster's side, is refused")
	}

	budget.release("0")
	if !kept(fit, v1alpha1.ExchangeConsumer) {
		t.Error("a deletion frees nothing")
	}
}
