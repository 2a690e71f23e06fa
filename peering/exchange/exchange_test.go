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

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// noWatchListClient is a fake MCS client, which does not support streaming lists.
type noWatchListClient struct {
	mcsclient.MulticlusterV1beta1Interface
}

func (noWatchListClient) IsWatchListSemanticsUnSupported() bool { return true }

// fixture is a provider cluster whose consumer is the peer west.
type fixture struct {
	*testing.T
	core      kubernetes.Interface
	mcsClient noWatchListClient
	place     *Location
}

func newFixture(t *testing.T, objects ...runtime.Object) *fixture {
	namespace := func(name string, labels map[string]string) *corev1.Namespace {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), Labels: labels}}
	}
	objects = append(objects, namespace("shop", nil), namespace("guests", map[string]string{v1alpha1.LabelTenant: "id-other"}))
	core := informertest.NewClientset(objects...)
	mcsClient := fake.NewSimpleClientset()
	informertest.Versioned(&mcsClient.Fake, mcsClient.Tracker())
	return &fixture{T: t, core: core, mcsClient: noWatchListClient{mcsClient.MulticlusterV1beta1()},
		place: &Location{Client: core, Namespace: "spillway-tenant-west", Provider: true}}
}

// peerMessage returns west's export of the Service web in a namespace.
func peerMessage(t *testing.T, namespace string) *corev1.ConfigMap {
	t.Helper()
	key := types.NamespacedName{Namespace: namespace, Name: "web"}
	text, err := json.Marshal(clusterset.Export{
		Namespace: key.Namespace, Name: key.Name, Created: metav1.Now(), Type: mcs.ClusterSetIP,
		Ports: []mcs.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80}},
		Slices: []clusterset.Slice{{Name: "web-1", AddressType: discoveryv1.AddressTypeIPv4,
			Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.1.0.1"}}}}},
	})
	if err != nil {
		t.Fatal(err)
	}

	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "spillway-tenant-west", Name: messageName(key, v1alpha1.ExchangeConsumer),
			Labels:      map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeConsumer},
			Annotations: map[string]string{v1alpha1.AnnotationExchanged: key.String()},
		},
		Data: map[string]string{exportKey: string(text)},
	}
}

// start runs a new Exchange, as after a restart.
func (f *fixture) start() (e *Exchange, stop func()) {
	e = newExchange(Config{Client: f.core, ClusterID: "id-own",
		Expected: func() ([]string, bool) { return []string{"west"}, true }, Log: zap.NewNop()}, f.mcsClient)
	ctx, cancel := context.WithCancel(f.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.Run(ctx)
	}()
	return e, func() {
		cancel()
		<-done
	}
}

func (f *fixture) peer(change func(*Peer)) Peer {
	seen, err := address.NewTable([]address.Alias{{Range: netip.MustParsePrefix("10.1.0.0/16"),
		As: netip.MustParsePrefix("100.64.0.0/16")}})
	if err != nil {
		f.Fatal(err)
	}
	p := Peer{Name: "west", ClusterID: "id-west", Namespaces: []string{"*"}, Seen: seen, Place: f.place}
	if change != nil {
		change(&p)
	}
	return p
}

// expectImports waits until the ServiceImports are in exactly these namespaces.
func (f *fixture) expectImports(what string, want ...string) {
	f.Helper()
	var got []string
	err := wait.PollUntilContextTimeout(f.Context(), 10*time.Millisecond, 20*time.Second, true, func(ctx context.Context) (bool, error) {
		list, err := f.mcsClient.ServiceImports("").List(ctx, metav1.ListOptions{})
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
		f.Fatalf("%s: imports in %v, want %v", what, got, want)
	}
}

func TestExchange_KeepsImportsUntilWithdrawn(t *testing.T) {
	f := newFixture(t, peerMessage(t, "shop"))
	e, stop := f.start()
	e.Set(f.peer(nil))
	f.expectImports("at first", "shop")
	stop()

	e, stop = f.start()
	e.Set(f.peer(func(p *Peer) {
		p.Place = nil
		p.Silent = true
	}))
	key := types.NamespacedName{Namespace: "shop", Name: "web"}
	if err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, 20*time.Second, true,
		func(context.Context) (bool, error) { return e.hasSynced(), nil }); err != nil {
		t.Fatal(err)
	}
	if _, err := e.sync(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	f.expectImports("while the peer does not respond", "shop")
	e.Set(f.peer(func(p *Peer) { p.Place = nil }))
	f.expectImports("after the peer disabled the exchange")
	e.Set(f.peer(nil))
	f.expectImports("when it is exchanged again", "shop")
	stop()

	if err := f.core.CoreV1().ConfigMaps(f.place.Namespace).Delete(t.Context(), peerMessage(t, "shop").Name,
		metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	e, stop = f.start()
	defer stop()
	e.Set(f.peer(nil))
	f.expectImports("after the peer withdrew the export during a restart")
}

// Nothing is imported into tenant namespaces, and annotations in them export nothing.
func TestExchange_Tenants(t *testing.T) {
	global := func(namespace string) *corev1.Service {
		return &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "db", UID: types.UID(namespace),
				Annotations: map[string]string{"service.cilium.io/global": "true"}},
			Spec: corev1.ServiceSpec{ClusterIP: "10.96.0.1", Ports: []corev1.ServicePort{{Port: 80}}},
		}
	}

	f := newFixture(t, peerMessage(t, "guests"), peerMessage(t, "shop"), global("guests"), global("shop"))
	e, stop := f.start()
	defer stop()

	e.Set(f.peer(nil))
	f.expectImports("remote and local exports", "shop", "shop") // west's web and the local db
	exports, err := f.mcsClient.ServiceExports("").List(t.Context(), metav1.ListOptions{})
	if err != nil || len(exports.Items) != 1 || exports.Items[0].Namespace != "shop" {
		t.Errorf("exports %+v, %v; want only the one in shop", exports, err)
	}
}
