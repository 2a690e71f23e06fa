package peering

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/exchange"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A consumer without spec.services deletes its exports from a provider that still exchanges Services.
func TestExchangeServices_Withdraws(t *testing.T) {
	provider := informertest.NewClientset(&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{
		Namespace: "tenant", Name: "service-consumer-97375646b1deb3d2d5c4",
		Labels:      map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeConsumer},
		Annotations: map[string]string{v1alpha1.AnnotationExchanged: "shop/web"},
	}})
	remote := informer.New(informer.Options[*v1alpha1.Peering]{ListWatch: cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{
		ListWithContextFunc: func(context.Context, metav1.ListOptions) (runtime.Object, error) {
			// unnamed, because the zero Link looks up the empty name
			return &v1alpha1.PeeringList{Items: []v1alpha1.Peering{{
				Spec:   v1alpha1.PeeringSpec{ClusterID: "id-peer", Services: &v1alpha1.ServiceExchange{}},
				Status: v1alpha1.PeeringStatus{Tenant: &v1alpha1.Tenant{Exchange: true}},
			}}}, nil
		},
		WatchFuncWithContext: func(context.Context, metav1.ListOptions) (watch.Interface, error) { return watch.NewFake(), nil },
	}, provider)})
	withoutKinds := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(withoutKinds.Close)
	services, err := exchange.New(exchange.Config{
		REST: &rest.Config{Host: withoutKinds.URL, QPS: -1}, Client: informertest.NewClientset(), ClusterID: "id-home", Log: zap.NewNop(),
		Expected: func() ([]string, bool) { return nil, true },
	})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { remote.Run(t.Context()) })
	wg.Go(func() { services.Run(t.Context()) })
	<-remote.Synced()

	c := &Controller{services: services, links: map[string]*link.Link{"west": {Client: provider, Peering: remote}}}
	c.exchangeServices(&v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "west"}, Spec: v1alpha1.PeeringSpec{
		ClusterID: "id-peer", Borrow: &v1alpha1.Borrow{}, API: &v1alpha1.APIEndpoint{TenantNamespace: "tenant"},
		Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel},
	}}, &v1alpha1.PeeringStatus{}, &observation{})
	if err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, 20*time.Second, true, func(ctx context.Context) (bool, error) {
		list, err := provider.CoreV1().ConfigMaps("tenant").List(ctx, metav1.ListOptions{})
		return err == nil && len(list.Items) == 0, err
	}); err != nil {
		t.Fatalf("the export was not deleted from the provider: %v", err)
	}
}

func TestLocateExchange(t *testing.T) {
	tunnel := &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel}
	share := &v1alpha1.Share{}
	borrow := &v1alpha1.Borrow{}
	services := &v1alpha1.ServiceExchange{Namespaces: []string{"shop"}}
	ready := &v1alpha1.Tenant{Exchange: true}
	remote := func(s *v1alpha1.ServiceExchange, tenant *v1alpha1.Tenant) *v1alpha1.Peering {
		return &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "home"}, Spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Services: s},
			Status: v1alpha1.PeeringStatus{Tenant: tenant}}
	}
	for name, row := range map[string]struct {
		spec    v1alpha1.PeeringSpec
		tenant  *v1alpha1.Tenant
		rbacErr error
		remote  *v1alpha1.Peering
		want    exchangeLocation // problem is a substring
	}{
		"at the provider": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Tunnel: tunnel, Share: share}, tenant: ready,
			want: exchangeLocation{local: true}},
		"at the consumer": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Tunnel: tunnel, Borrow: borrow}, remote: remote(services, ready)},
		"both lend, smaller local ID": {spec: v1alpha1.PeeringSpec{ClusterID: "c", Tunnel: tunnel, Share: share,
			Borrow: borrow}, tenant: ready, want: exchangeLocation{local: true}},
		"both lend, smaller peer ID": {spec: v1alpha1.PeeringSpec{ClusterID: "a", Tunnel: tunnel, Share: share,
			Borrow: borrow}, tenant: ready, remote: remote(services, ready)},
		"no tunnel": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Share: share}, tenant: ready,
			want: exchangeLocation{problem: "--tunnel Tunnel"}},
		"permission pending": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Tunnel: tunnel, Share: share},
			want: exchangeLocation{problem: "is being granted", pending: true}},
		"permission cannot be granted": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Tunnel: tunnel, Share: share},
			rbacErr: errors.New("no such role"), want: exchangeLocation{problem: "no such role"}},
		"a peer that has not responded": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Tunnel: tunnel, Borrow: borrow},
			want: exchangeLocation{problem: "not responded", pending: true}},
		"a peer without spec.services": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Tunnel: tunnel, Borrow: borrow},
			remote: remote(nil, ready), want: exchangeLocation{problem: "spec.services in Peering home"}},
		"a peer with the exchange disabled": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Tunnel: tunnel, Borrow: borrow},
			remote: remote(services, nil), want: exchangeLocation{problem: "ServicesExchanged of Peering home"}},
		"neither share nor borrow": {spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Tunnel: tunnel}, want: exchangeLocation{problem: "neither"}},
	} {
		t.Run(name, func(t *testing.T) {
			got := locateExchange(&v1alpha1.Peering{Spec: row.spec}, &v1alpha1.PeeringStatus{Tenant: row.tenant}, "b",
				row.rbacErr, row.remote)
			if got.local != row.want.local || got.pending != row.want.pending ||
				(got.problem == "") != (row.want.problem == "") || !strings.Contains(got.problem, row.want.problem) {
				t.Errorf("%+v, want %+v", got, row.want)
			}
		})
	}
}
