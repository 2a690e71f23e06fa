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

// TestManyExports: each of many exports is imported as one EndpointSlice, and a changed endpoint arrives.
func TestManyExports(t *testing.T) {
	newExchange(t, theWorld(t)).changeOneOfMany(t)
}

// changeOneOfMany exports many Services from west and changes the endpoints of one. It returns how long the change took to reach east.
func (x *exchange) changeOneOfMany(t testing.TB) time.Duration {
	t.Helper()
	exports, each := framework.Times(20, 1000), 20
	imported, arrived := x.watchImported(t, func(slice *discoveryv1.EndpointSlice) bool {
		return slice.Labels[mcs.LabelServiceName] == "many-7" && len(slice.Endpoints) == 3
	})
	var g errgroup.Group
	g.SetLimit(20)
	for i := range exports {
		g.Go(func() error { return x.exportMany(t.Context(), fmt.Sprintf("many-%d", i), i, each) })
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, framework.Times(soon, 15*time.Minute), "all are imported", func(context.Context) error {
		if n := len(imported.ListKeys()); n < exports {
			return fmt.Errorf("%d of %d", n, exports)
		}
		return nil
	})

	of := x.sides[west].Kube.DiscoveryV1().EndpointSlices(x.ns)
	slice, err := of.Get(t.Context(), "many-7", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	slice.Endpoints = slice.Endpoints[:3]
	changed := time.Now()
	if _, err := of.Update(t.Context(), slice, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-arrived:
	case <-time.After(soon):
		t.Fatal("the change does not arrive")
	}
	took := time.Since(changed)
	if n := len(imported.ListKeys()); n != exports {
		t.Errorf("%d EndpointSlices are imported, want one for each of %d exports", n, exports)
	}
	return took
}

// watchImported has the EndpointSlices that east imports, and tells when one has changed as awaited. To list them again and again would
// keep the API server busier than the import does.
func (x *exchange) watchImported(t testing.TB, awaited func(*discoveryv1.EndpointSlice) bool) (cache.Store, <-chan struct{}) {
	arrived := make(chan struct{})
	tell := sync.OnceFunc(func() { close(arrived) })
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewFilteredListWatchFromClient(x.sides[east].Kube.DiscoveryV1().RESTClient(), "endpointslices", x.ns,
			func(o *metav1.ListOptions) { o.LabelSelector = mcs.LabelSourceCluster }),
		ObjectType: &discoveryv1.EndpointSlice{},
		Handler: cache.ResourceEventHandlerFuncs{UpdateFunc: func(_, now any) {
			if awaited(now.(*discoveryv1.EndpointSlice)) {
				tell()
			}
		}},
	})
	go informer.RunWithContext(t.Context())
	return store, arrived
}

// exportMany makes a Service of west with endpoints that somebody has written, and exports it.
func (x *exchange) exportMany(ctx context.Context, name string, number, endpoints int) error {
	kube := x.sides[west].Kube
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{discoveryv1.LabelServiceName: name}}, AddressType: discoveryv1.AddressTypeIPv4,
		Ports: []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](80), Protocol: ptr.To(corev1.ProtocolTCP)}},
	}
	for i := range endpoints {
		n := number*endpoints + i
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{Addresses: []string{fmt.Sprintf("10.1.%d.%d", 100+n/250, 1+n%250)}})
	}
	_, err := kube.CoreV1().Services(x.ns).Create(ctx, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Name: "http", Port: 80}}},
	}, metav1.CreateOptions{})
	_, sliceErr := kube.DiscoveryV1().EndpointSlices(x.ns).Create(ctx, slice, metav1.CreateOptions{})
	_, exportErr := x.mcs[west].ServiceExports(x.ns).Create(ctx, &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
	return errors.Join(err, sliceErr, exportErr)
}
