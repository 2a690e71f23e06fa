//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestManyExports checks that each of many exports is imported as one EndpointSlice, and that an endpoint change
// propagates. It is a part of its own: after the 20,000 endpoints of the long form, kube-proxy needs minutes to program
// the Services of another test.
func TestManyExports(t *testing.T) {
	newExchange(t, sharedEnv(t)).changeOneOfMany(t)
}

// changeOneOfMany exports many Services from west and changes the endpoints of one. It returns how long the change took
// to reach east.
func (x *exchange) changeOneOfMany(t testing.TB) time.Duration {
	t.Helper()
	exports := framework.ShortOrLong(20, 1000)
	endpointsPerExport := 20
	imported, arrived := x.watchImported(t, func(slice *discoveryv1.EndpointSlice) bool {
		return slice.Labels[mcs.LabelServiceName] == "many-7" && len(slice.Endpoints) == 3
	})
	var g errgroup.Group
	g.SetLimit(20)
	for i := range exports {
		g.Go(func() error {
			return x.exportWithEndpoints(t.Context(), fmt.Sprintf("many-%d", i), i, endpointsPerExport)
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, framework.ShortOrLong(waitTimeout, 15*time.Minute), "all exports are imported", func(context.Context) error {
		if n := len(imported.ListKeys()); n < exports {
			return fmt.Errorf("%d of %d", n, exports)
		}
		return nil
	})

	endpointSlices := x.clusters[west].Kube.DiscoveryV1().EndpointSlices(x.ns)
	slice, err := endpointSlices.Get(t.Context(), "many-7", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	slice.Endpoints = slice.Endpoints[:3]
	changed := time.Now()
	if _, err := endpointSlices.Update(t.Context(), slice, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-arrived:
	case <-time.After(waitTimeout):
		t.Fatal("timed out waiting for the change to reach east")
	}
	took := time.Since(changed)
	if n := len(imported.ListKeys()); n != exports {
		t.Errorf("%d EndpointSlices are imported, want one for each of %d exports", n, exports)
	}
	return took
}

// watchImported returns a store of the EndpointSlices that east imports, and a channel that is closed when an update
// matches. Polling would put more load on the API server than the import does.
func (x *exchange) watchImported(t testing.TB, matches func(*discoveryv1.EndpointSlice) bool) (cache.Store, <-chan struct{}) {
	arrived := make(chan struct{})
	notify := sync.OnceFunc(func() { close(arrived) })
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewFilteredListWatchFromClient(x.clusters[east].Kube.DiscoveryV1().RESTClient(), "endpointslices", x.ns,
			func(o *metav1.ListOptions) { o.LabelSelector = mcs.LabelSourceCluster }),
		ObjectType: &discoveryv1.EndpointSlice{},
		Handler: cache.ResourceEventHandlerFuncs{UpdateFunc: func(_, updated any) {
			if matches(updated.(*discoveryv1.EndpointSlice)) {
				notify()
			}
		}},
	})

	go informer.RunWithContext(t.Context())
	return store, arrived
}

// exportWithEndpoints creates and exports a Service in west that has a manually managed EndpointSlice.
func (x *exchange) exportWithEndpoints(ctx context.Context, name string, number, endpoints int) error {
	kube := x.clusters[west].Kube
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: name, Labels: map[string]string{discoveryv1.LabelServiceName: name}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](80), Protocol: ptr.To(corev1.ProtocolTCP)}},
	}

	for i := range endpoints {
		n := number*endpoints + i
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{Addresses: []string{fmt.Sprintf("10.1.%d.%d", 100+n/250, 1+n%250)}})
	}

	_, err := kube.CoreV1().Services(x.ns).Create(ctx, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Name: "http", Port: 80}}},
	}, metav1.CreateOptions{})
	_, sliceErr := kube.DiscoveryV1().EndpointSlices(x.ns).Create(ctx, slice, metav1.CreateOptions{})
	_, exportErr := x.mcs[west].ServiceExports(x.ns).Create(ctx,
		&mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
	return errors.Join(err, sliceErr, exportErr)
}
