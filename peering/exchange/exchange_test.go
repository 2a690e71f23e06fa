package exchange

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	"sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/fake"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// unstreamed is a fake client of the kinds, which cannot stream a list.
type unstreamed struct {
	mcsclient.MulticlusterV1beta1Interface
}

func (unstreamed) IsWatchListSemanticsUnSupported() bool { return true }

// bench is a cluster that shares with the peer west.
type bench struct {
	*testing.T
	core  kubernetes.Interface
	kinds unstreamed
	place *Place
}

func newBench(t *testing.T, objects ...runtime.Object) *bench {
	namespace := func(name string, labels map[string]string) *corev1.Namespace {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), Labels: labels}}
	}
	objects = append(objects, namespace("shop", nil), namespace("guests", map[string]string{v1alpha1.LabelTenant: "id-other"}))
	core := informertest.NewClientset(objects...)
	kinds := fake.NewSimpleClientset()
	informertest.Versioned(&kinds.Fake, kinds.Tracker())
	return &bench{T: t, core: core, kinds: unstreamed{kinds.MulticlusterV1beta1()}, place: &Place{Client: core, Namespace: "spillway-tenant-west", Provider: true}}
}

// letter is what west says of a Service of a namespace.
func letter(t *testing.T, namespace string) *corev1.ConfigMap {
	t.Helper()
	key := types.NamespacedName{Namespace: namespace, Name: "web"}
	text, err := json.Marshal(clusterset.Export{
		Namespace: key.Namespace, Name: key.Name, Created: metav1.Now(), Type: mcs.ClusterSetIP, Ports: []mcs.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80}},
		Slices: []clusterset.Slice{{Name: "web-1", AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.1.0.1"}}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "spillway-tenant-west", Name: letterName(key, v1alpha1.ExchangeConsumer), Labels: map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeConsumer},
			Annotations: map[string]string{v1alpha1.AnnotationExchanged: key.String()},
		},
		Data: map[string]string{letterKey: string(text)},
	}
}

// begin is a new process.
func (b *bench) begin() (e *Exchange, end func()) {
	e = newExchange(Config{Client: b.core, ClusterID: "id-own", Expected: func() ([]string, bool) { return []string{"west"}, true }, Log: zap.NewNop()}, b.kinds)
	ctx, cancel := context.WithCancel(b.Context())
	done := make(chan struct{})
	go func() { defer close(done); e.Run(ctx) }()
	return e, func() { cancel(); <-done }
}

func (b *bench) peer(change func(*Peer)) Peer {
	seen, err := address.NewTable([]address.Alias{{Range: netip.MustParsePrefix("10.1.0.0/16"), As: netip.MustParsePrefix("100.64.0.0/16")}})
	if err != nil {
		b.Fatal(err)
	}
	p := Peer{Name: "west", ClusterID: "id-west", Namespaces: []string{"*"}, Seen: seen, Place: b.place}
	if change != nil {
		change(&p)
	}
	return p
}

// imports waits until these namespaces have an import of web, and no others.
func (b *bench) imports(what string, want ...string) {
	b.Helper()
	var got []string
	err := wait.PollUntilContextTimeout(b.Context(), 10*time.Millisecond, 20*time.Second, true, func(ctx context.Context) (bool, error) {
		list, err := b.kinds.ServiceImports("").List(ctx, metav1.ListOptions{})
		if err != nil {
			return false, err
		}
		got = nil
		for _, o := range list.Items {
			got = append(got, o.Namespace)
		}
		slices.Sort(got)
		return slices.Equal(got, want), nil
	})
	if err != nil {
		b.Fatalf("%s: imports in %v, want %v", what, got, want)
	}
}

// TestExchange_StaysAndGoes: what a peer exports stays while nobody knows better, and goes when it is known to have ended.
func TestExchange_StaysAndGoes(t *testing.T) {
	b := newBench(t, letter(t, "shop"))
	e, end := b.begin()
	e.Set(b.peer(nil))
	b.imports("at first", "shop")
	end()

	e, end = b.begin()
	e.Set(b.peer(func(p *Peer) { p.Place, p.Silent = nil, true }))
	key := types.NamespacedName{Namespace: "shop", Name: "web"}
	if err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, 20*time.Second, true, func(context.Context) (bool, error) { return e.synced(), nil }); err != nil {
		t.Fatal(err)
	}
	if _, err := e.sync(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	b.imports("while the peer is silent", "shop")
	e.Set(b.peer(func(p *Peer) { p.Place = nil }))
	b.imports("when the peer has ended it")
	e.Set(b.peer(nil))
	b.imports("when it is exchanged again", "shop")
	end()

	if err := b.core.CoreV1().ConfigMaps(b.place.Namespace).Delete(t.Context(), letter(t, "shop").Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	e, end = b.begin()
	defer end()
	e.Set(b.peer(nil))
	b.imports("after the peer took it back while nobody looked")
}

// TestExchange_Tenants: namespaces of tenants are other clusters': nothing is imported into them, and no annotation there exports anything.
func TestExchange_Tenants(t *testing.T) {
	global := func(namespace string) *corev1.Service {
		return &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "db", UID: types.UID(namespace), Annotations: map[string]string{"service.cilium.io/global": "true"}},
			Spec:       corev1.ServiceSpec{ClusterIP: "10.96.0.1", Ports: []corev1.ServicePort{{Port: 80}}},
		}
	}
	b := newBench(t, letter(t, "guests"), letter(t, "shop"), global("guests"), global("shop"))
	e, end := b.begin()
	defer end()
	e.Set(b.peer(nil))
	b.imports("of both", "shop", "shop") // web of west, and the own db
	exports, err := b.kinds.ServiceExports("").List(t.Context(), metav1.ListOptions{})
	if err != nil || len(exports.Items) != 1 || exports.Items[0].Namespace != "shop" {
		t.Errorf("exports %+v, %v; want that of shop alone", exports, err)
	}
}
