package events

import (
	"context"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// watcher has the trigger of the watch of Normal Events in one tenant namespace. They are forwarded only for pods that
// opt in, because each pod has three or four, and they are rarely read.
type watcher struct {
	start         func()        // starts the goroutine that receives from restartNormal
	requested     bool          // guarded by Controller.mu
	restartNormal chan struct{} // (re)starts the watch, which lists past Events too; capacity 1
}

// OnWatchStart watches the Events about twins or PVCs for as long as those are watched, that is, until ctx is canceled.
// It adds its goroutines to wg.
func (c *Controller) OnWatchStart(ctx context.Context, ns *core.RemoteNamespace, k core.Kind, wg *sync.WaitGroup) {
	switch k {
	case core.KindPod:
		wg.Go(func() { c.watchPodEvents(ctx, ns) })
	case core.KindPVC:
		// Normal Events are included, because Kubernetes reports a missing provisioner or default StorageClass with
		// that type.
		wg.Go(func() { c.watch(ctx, ns, "PVC events", "involvedObject.kind="+core.PVCKind) })
	}
}

// watchPodEvents watches unusual Events, and all Normal ones on demand, until ctx is canceled.
func (c *Controller) watchPodEvents(ctx context.Context, ns *core.RemoteNamespace) {
	var wg sync.WaitGroup
	defer wg.Wait()

	w := &watcher{restartNormal: make(chan struct{}, 1)}
	w.start = func() { wg.Go(func() { c.watchNormalEvents(ctx, ns, w) }) }
	c.mu.Lock()
	if ctx.Err() == nil { // otherwise the next watcher may be registered already
		c.watchers[ns] = w
	}
	c.mu.Unlock()

	for _, pod := range ns.Pair.Pods.Index(cache.NamespaceIndex, ns.Local) {
		c.requestNormalEvents(ns, nil, pod)
	}

	c.watch(ctx, ns, "events", unusualPodEvents)
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.watchers[ns] == w {
		delete(c.watchers, ns)
	}
}

// Field selectors for the Events about pods.
const (
	normalPodEvents = "involvedObject.kind=Pod,type=" + corev1.EventTypeNormal
	// unusualPodEvents selects Warnings and the Normal Events of autoscalers with one watch. A field selector has no OR, so
	// it excludes the Normal Events that every pod has.
	unusualPodEvents = "involvedObject.kind=Pod,reason!=Scheduled,reason!=Pulling,reason!=Pulled,reason!=Created,reason!=Started,reason!=Killing"
)

// watch enqueues the matching Events of a tenant namespace until ctx is canceled.
func (c *Controller) watch(ctx context.Context, ns *core.RemoteNamespace, name, selector string) {
	client := ns.Pair.Config.Remote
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
			c.watch(watchCtx, ns, "normal events", normalPodEvents)
		}()
		stop = func() {
			cancel()
			<-done
		}
	}
	stop()
}

// OnPodChange is called for each change of a local pod. Either pod may be nil.
func (c *Controller) OnPodChange(p *core.Pair, before, after *corev1.Pod) {
	if before != nil && (after == nil || before.UID != after.UID) {
		c.Forget(before.UID)
		p.ForgetFindings(before.UID)
	}
	if after != nil {
		c.requestNormalEvents(p.Namespace(after.Namespace), before, after)
	}
}

// requestNormalEvents starts the watch of Normal Events for the first pod that opts in, and restarts it for a pod that
// opts in later in its life. ns and before may be nil.
func (c *Controller) requestNormalEvents(ns *core.RemoteNamespace, before, after *corev1.Pod) {
	if !translate.WantsAllEvents(after) {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	switch w := c.watchers[ns]; {
	case w == nil:
	case !w.requested:
		w.requested = true
		w.start()
		loop.Trigger(w.restartNormal)
	case before != nil && !translate.WantsAllEvents(before):
		loop.Trigger(w.restartNormal)
	}
}
