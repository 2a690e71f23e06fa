package offload

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestStreamKept_OneEventForEachNewPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kept := func(name string, age time.Duration) metav1.PartialObjectMetadata {
			return metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name),
				CreationTimestamp: metav1.NewTime(time.Now().Add(-age)),
				Annotations:       map[string]string{v1alpha1.AnnotationPlacement: "needs secret keys"}}}
		}

		young := kept("young", time.Second)
		old := kept("old", 2*time.Hour)
		client := informertest.NewClientset()
		for process := 1; process <= 2; process++ {
			changes := watch.NewFake()
			pods := cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{
				ListWithContextFunc: func(context.Context, metav1.ListOptions) (runtime.Object, error) {
					return &metav1.PartialObjectMetadataList{Items: []metav1.PartialObjectMetadata{young, old}}, nil
				},
				WatchFuncWithContext: func(context.Context, metav1.ListOptions) (watch.Interface, error) { return changes, nil },
			}, client)

			ctx, cancel := context.WithCancel(t.Context())
			go streamKept(ctx, pods, client, zap.NewNop())
			changes.Modify(&young)
			synctest.Wait()
			cancel()
			synctest.Wait()
			if n := len(client.Actions()); n != process {
				t.Errorf("%d requests from %d processes", n, process)
			}
		}

		events, err := client.CoreV1().Events("shop").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(events.Items) != 1 {
			t.Fatalf("Events %v, error %v", events, err)
		}
		if e := events.Items[0]; e.Type != corev1.EventTypeWarning || e.InvolvedObject.UID != "young" || e.Message != "needs secret keys" {
			t.Errorf("Event %+v", e)
		}
	})
}
