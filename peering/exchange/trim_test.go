package exchange

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcsfake "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/fake"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCaches_KeepNothingLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := strings.Repeat("x", 100<<10)
		annotated := metav1.ObjectMeta{Namespace: "shop", Name: "web",
			Annotations: map[string]string{"text": large, v1alpha1.AnnotationJoin: v1alpha1.JoinAlways}}
		forged := metav1.ObjectMeta{Namespace: "tenant", Name: "web", Labels: map[string]string{v1alpha1.LabelExchange: large}}
		e := newExchange(Config{Client: informertest.NewClientset(
			&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "tenant", Labels: map[string]string{v1alpha1.LabelTenant: "home"}}},
			&corev1.Service{ObjectMeta: annotated}, &corev1.Service{ObjectMeta: forged},
			&discoveryv1.EndpointSlice{ObjectMeta: annotated}, &discoveryv1.EndpointSlice{ObjectMeta: forged},
		)}, mcsfake.NewSimpleClientset().MulticlusterV1beta1())

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer e.queue.ShutDown()
		defer cancel()

		e.startOnce.Do(func() { close(e.started) })
		running.Go(func() { e.runObjectCaches(ctx) })
		<-e.services.Synced()
		<-e.endpoints.Synced()

		size := 0
		for _, o := range e.services.List() {
			size += o.Size()
		}

		for _, o := range e.endpoints.List() {
			size += o.Size()
		}

		if service, _ := e.services.Get("shop", "web"); size > 1<<10 || clusterset.SharingOf(service).Join != v1alpha1.JoinAlways {
			t.Errorf("%d bytes are cached, and the Service's sharing is %+v", size, clusterset.SharingOf(service))
		}
	})
}
