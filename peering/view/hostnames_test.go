package view

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestHostnames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slice := func(cluster string) *discoveryv1.EndpointSlice {
			return &discoveryv1.EndpointSlice{
				ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: cluster,
					Labels: map[string]string{v1alpha1.LabelHostnamesOf: cluster}},
				Endpoints: []discoveryv1.Endpoint{{Hostname: ptr.To("db-0")}, {}},
			}
		}

		client := informertest.NewClientset(slice("east"), slice("west"), slice("no.label"))
		h := NewHostnames(nil)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()

		running.Go(func() { h.Run(ctx, client) })
		check := func(want map[string]string) {
			t.Helper()
			synctest.Wait()
			for cluster, name := range want {
				if got := h.Lookup(clusterset.HostName("db-0", cluster)); got != name {
					t.Errorf("db-0 of %s is %q, want %q", cluster, got, name)
				}
			}
		}

		check(map[string]string{"east": "db-0.east", "west": "db-0.west", "no.label": "", "north": ""})
		if err := client.DiscoveryV1().EndpointSlices("shop").Delete(ctx, "west", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		check(map[string]string{"east": "db-0.east", "west": ""})
	})
}
