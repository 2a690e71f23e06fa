package cached

import (
	"cmp"
	"context"
	"sync"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// transferCache indexes the VolumeTransfers in progress by the namespace of their PVCs. Its watch starts on request, so
// that a cluster without transfers has none. It is empty if the CRD or the permission is missing.
type transferCache struct {
	*informer.Cache[*v1alpha1.VolumeTransfer]
	requested chan struct{} // closed by the method request, to start the watch
	request   func()
}

// newTransferCache calls changed with the namespace of a transfer, unless only its progress has changed.
func newTransferCache(client peeringclient.VolumeTransfers, changed func(namespace string)) *transferCache {
	c := &transferCache{requested: make(chan struct{})}
	c.request = sync.OnceFunc(func() { close(c.requested) })
	c.Cache = informer.New(informer.Options[*v1alpha1.VolumeTransfer]{
		Name: "volume transfers of pods to steer", Trim: trimTransfer,
		ListWatch: informer.IfServed(informer.IfAllowed(informer.ListWatch(client, client, nil))),
		Indexers: cache.Indexers{cache.NamespaceIndex: func(obj any) ([]string, error) {
			if t := obj.(*v1alpha1.VolumeTransfer); t.Status.HasPods() {
				return []string{t.Spec.Namespace}, nil
			}
			return nil, nil
		}},
		Changed: func(before, after *v1alpha1.VolumeTransfer) {
			if before != nil && after != nil && before.Spec.Namespace != after.Spec.Namespace {
				changed(before.Spec.Namespace) // a new transfer with the same name
			}
			if before == nil || after == nil || before.UID != after.UID || !apiequality.Semantic.DeepEqual(before.Status, after.Status) {
				changed(cmp.Or(after, before).Spec.Namespace)
			}
		},
	})
	return c
}

// trimTransfer drops the progress, which changes every few seconds.
func trimTransfer(t *v1alpha1.VolumeTransfer) {
	t.ObjectMeta = metav1.ObjectMeta{Name: t.Name, UID: t.UID, ResourceVersion: t.ResourceVersion}
	t.Status = v1alpha1.VolumeTransferStatus{TransferState: v1alpha1.TransferState{Phase: t.Status.Phase, Audit: t.Status.Audit},
		Volumes: t.Status.Volumes}
}

func (c *transferCache) run(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-c.requested:
		c.Run(ctx)
	}
}

// synced reports whether the cache has synced, or is not needed.
func (c *transferCache) synced() bool {
	select {
	case <-c.requested:
		return c.HasSynced()
	default:
		return true
	}
}
