package events

import (
	"context"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// watcher has the triggers of the Event watches of one tenant namespace. Warnings about pods are always watched, and
// other Events only on demand.
type watcher struct {
	hasVolumes chan struct{} // starts the watch of PVC Events; capacity 1

	// Normal Events are forwarded only for pods that opt in, because each pod has three or four, and they are rarely
	// read.
	normalRequested atomic.Bool
	restartNormal   chan struct{} // (re)starts their watch, which lists past Events too; capacity 1
}

// StartWatches watches the Events in a tenant namespace until ctx is canceled. It adds its goroutines to wg.
func (c *Controller) StartWatches(ctx context.Context, ns *core.RemoteNamespace, wg *sync.WaitGroup) {
	w := &watcher{hasVolumes: make(chan struct{}, 1), restartNormal: make(chan struct{}, 1)}
	c.mu.Lock()
	c.watchers[ns] = w
	c.mu.Unlock()
	wg.Go(func() {
		<-ctx.Done()
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.watchers, ns)
	})
	wg.Go(func() { c.watch(ctx, ns, "events", podEvents(corev1.EventTypeWarning)) })
	wg.Go(func() { c.watchNormalEvents(ctx, ns, w) })
	wg.Go(func() {
		// Normal Events are included, because Kubernetes reports a missing provisioner or default StorageClass with
		// that type.
		if core.WaitForAll(ctx, w.hasVolumes) {
			c.watch(ctx, ns, "PVC events", fields.Set{"involvedObject.kind": core.PVCKind})
		}
	})
	for _, pod := range ns.Pair.Pods.Index(cache.NamespaceIndex, ns.Local) {
		w.onPodChange(nil, pod)
	}
}

func podEvents(eventType string) fields.Set {
	return fields.Set{"type": eventType, "involvedObject.kind": "Pod"}
}

// watch enqueues the matching Events of a tenant namespace until ctx is canceled.
func (c *Controller) watch(ctx context.Context, ns *core.RemoteNamespace, name string, match fields.Set) {
	client, selector := ns.Pair.Config.Remote, match.String()
	lw := informer.ListWatch(client, client.CoreV1().Events(ns.Remote), func(o *metav1.ListOptions) { o.FieldSelector = selector })
	informer.Stream(ctx, name+" in "+ns.Remote, lw, func(e *corev1.Event) { c.enqueue(ns, e) })
}

// watchNormalEvents watches Normal Events, from the first opt-in until ctx is canceled.
func (c *Controller) watchNormalEvents(ctx context.Context, ns *core.RemoteNamespace, w *watcher) {
	stop := func() {}
	for core.WaitForAll(ctx, w.restartNormal) {
		stop()
		watchCtx, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			c.watch(watchCtx, ns, "normal events", podEvents(corev1.EventTypeNormal))
		}()
		stop = func() { cancel(); <-done }
	}
	stop()
}

// watcherOf returns the watcher of a tenant namespace, or nil if s is nil or is not watched.
func (c *Controller) watcherOf(ns *core.RemoteNamespace) *watcher {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.watchers[ns]
}

// WatchPVCEvents starts watching the Events about PVCs in a tenant namespace. It is idempotent and does not block.
func (c *Controller) WatchPVCEvents(ns *core.RemoteNamespace) {
	if w := c.watcherOf(ns); w != nil {
		trigger(w.hasVolumes)
	}
}

// OnPodChange is called for each change of a local pod. Either pod may be nil.
func (c *Controller) OnPodChange(p *core.Pair, before, after *corev1.Pod) {
	if before != nil && (after == nil || before.UID != after.UID) {
		c.Forget(before.UID)
	}
	if after == nil {
		return
	}
	if w := c.watcherOf(p.Namespace(after.Namespace)); w != nil {
		w.onPodChange(before, after)
	}
}

// onPodChange starts the watch of Normal Events for the first pod that opts in, and restarts it for a pod that opts in
// later in its life. before may be nil.
func (w *watcher) onPodChange(before, after *corev1.Pod) {
	if !translate.WantsAllEvents(after) {
		return
	}
	late := before != nil && !translate.WantsAllEvents(before)
	if first := !w.normalRequested.Swap(true); first || late {
		trigger(w.restartNormal)
	}
}

// trigger sends to c without blocking.
func trigger(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
