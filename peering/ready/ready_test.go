package ready

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	"sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/fake"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fakeMCSClient tells informers that it does not support streaming lists.
type fakeMCSClient struct {
	mcsclient.MulticlusterV1beta1Interface
}

func (fakeMCSClient) IsWatchListSemanticsUnSupported() bool { return true }

func newFakeMCSClient() fakeMCSClient {
	client := fake.NewSimpleClientset()
	informertest.Versioned(&client.Fake, client.Tracker())
	return fakeMCSClient{client.MulticlusterV1beta1()}
}

// Only Services with public names are revealed. All others look as if they did not exist.
func TestServices(t *testing.T) {
	slice := func(service string, ready ...bool) *discoveryv1.EndpointSlice {
		out := &discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: service,
				Labels: map[string]string{discoveryv1.LabelServiceName: service}},
			AddressType: discoveryv1.AddressTypeIPv4,
		}

		for _, isReady := range ready {
			out.Endpoints = append(out.Endpoints,
				discoveryv1.Endpoint{Addresses: []string{"10.0.0.1"}, Conditions: discoveryv1.EndpointConditions{Ready: &isReady}})
		}
		return out
	}

	remote := slice("idle", true)
	remote.Name = "joined"
	remote.Labels[v1alpha1.LabelExchange] = v1alpha1.ExchangeJoined
	synctest.Test(t, func(t *testing.T) {
		core := informertest.NewClientset(slice("web", true, false, true), slice("idle", false), remote,
			slice("private", true), slice("alone", true),
			&corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "alone"}})
		mcsClient := newFakeMCSClient()
		for name, public := range map[string]string{"web": "shop.example.com", "idle": "idle.example.com", "private": "", "wrong": "a_b"} {
			export := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: name,
				Annotations: map[string]string{v1alpha1.AnnotationDNSName: public}}}
			if _, err := mcsClient.ServiceExports("shop").Create(t.Context(), export, metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
		}

		services := newServices(mcsClient, core)
		if services.Synced() {
			t.Error("synced before Run")
		}

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { services.Run(ctx) })
		defer running.Wait()
		defer cancel()

		<-time.After(time.Second)
		synctest.Wait()
		if !services.Synced() {
			t.Error("not synced")
		}

		const notFound = "404 page not found\n"
		before := len(core.Actions())
		for _, row := range []struct {
			name, method, path string
			status             int
			body               string
		}{
			{"two pods are ready", http.MethodGet, "/services/shop/web", http.StatusOK, "ready: 2\n"},
			{"ready only in other clusters", http.MethodGet, "/services/shop/idle", http.StatusServiceUnavailable, "ready: 0\n"},
			{"exported without a public name", http.MethodGet, "/services/shop/private", http.StatusNotFound, notFound},
			{"exported with an invalid name", http.MethodGet, "/services/shop/wrong", http.StatusNotFound, notFound},
			{"not exported", http.MethodGet, "/services/shop/alone", http.StatusNotFound, notFound},
			{"no such Service", http.MethodGet, "/services/shop/nothing", http.StatusNotFound, notFound},
			{"no name", http.MethodGet, "/services/shop", http.StatusNotFound, notFound},
			{"trailing slash", http.MethodGet, "/services/shop/web/", http.StatusNotFound, notFound},
			{"another path", http.MethodGet, "/metrics", http.StatusNotFound, notFound},
			{"wrong method", http.MethodPost, "/services/shop/web", http.StatusNotFound, notFound},
		} {
			w := httptest.NewRecorder()
			services.ServeHTTP(w, httptest.NewRequest(row.method, row.path, nil))
			if w.Code != row.status || w.Body.String() != row.body {
				t.Errorf("%s: %d %q, want %d %q", row.name, w.Code, w.Body, row.status, row.body)
			}
		}

		if n := len(core.Actions()) - before; n != 0 {
			t.Errorf("%d requests to the API server", n)
		}
	})
}

// Without a public name, EndpointSlices are not watched.
func TestServices_Idle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core := informertest.NewClientset()
		services := newServices(newFakeMCSClient(), core)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { services.Run(ctx) })
		defer running.Wait()
		defer cancel()

		<-time.After(time.Minute)
		if n := len(core.Actions()); n != 0 || !services.Synced() {
			t.Errorf("%d requests; synced: %t", n, services.Synced())
		}
	})

	if !(*Services)(nil).Synced() {
		t.Error("a nil Services is not synced")
	}
}
