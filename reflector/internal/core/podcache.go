package core

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// PodCache holds the local pods on the virtual nodes of a pair. It has one watch for each node, because a field
// selector matches only one value. The pods that it returns must not be modified. It is safe for concurrent use.
type PodCache struct {
	pair    *Pair
	watches atomic.Pointer[[]*nodeWatch] // replaced while holding mu; the first is that of PairConfig.Node
	dedup   informer.PodDeduplicator     // for the pods and their twins

	mu  sync.Mutex
	ctx context.Context // guarded by mu; nil unless run is running
	wg  sync.WaitGroup
}

// nodeWatch caches the pods on one node.
type nodeWatch struct {
	*informer.Cache[*corev1.Pod]
	node     string
	onSynced func()
	stop     context.CancelFunc // guarded by PodCache.mu
}

func newPodCache(p *Pair) *PodCache {
	c := &PodCache{pair: p}
	c.watches.Store(&[]*nodeWatch{c.newWatch(p.Config.Node)})
	return c
}

func (c *PodCache) newWatch(node string) *nodeWatch {
	p := c.pair
	client := c.pair.Home.Config.Client
	onChange := func(_, _ *corev1.Pod) {}
	onSynced := func() {}
	if watchPods := p.Home.Config.WatchPods; watchPods != nil {
		onChange, onSynced = watchPods(p.Config.Peer, node)
	}

	return &nodeWatch{node: node, onSynced: onSynced, stop: func() {}, Cache: informer.New(informer.Options[*corev1.Pod]{
		Name: "pods on " + node,
		ListWatch: informer.ListWatch(client, client.CoreV1().Pods(""), func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", node).String()
			o.LabelSelector = "!" + v1alpha1.LabelGuard
		}),
		Indexers: cache.Indexers{
			cache.NamespaceIndex:  cache.MetaNamespaceIndexFunc,
			indexStubs:            stubIndex,
			string(KindConfigMap): skipIdle(referenceIndex(func(configMaps, _ []string) []string { return configMaps })),
			string(KindSecret):    skipIdle(referenceIndex(func(_, secrets []string) []string { return secrets })),
			string(KindToken):     skipIdle(tokenIndex),
			string(KindPVC):       skipIdle(pvcIndex),
		},
		Trim: func(pod *corev1.Pod) {
			p.Hooks.TrimPod(pod)
			c.dedup.Dedup(pod)
		},
		Changed: func(before, after *corev1.Pod) {
			onChange(before, after)
			p.Hooks.OnPodChange(before, after)
			if after == nil && !p.isListed(node) && c.updateWatches() {
				p.onNodesChange()
			}
		},
		PageSize: informer.UserPageSize,
	})}
}

// trimTwin reduces a twin before it is cached.
func (c *PodCache) trimTwin(twin *corev1.Pod) {
	translate.StripTwin(twin)
	c.dedup.Dedup(twin)
}

// run runs the watches until ctx is canceled, and returns when they have stopped.
func (c *PodCache) run(ctx context.Context) {
	c.mu.Lock()
	c.ctx = ctx
	for _, w := range c.all() {
		c.startLocked(w)
	}
	c.mu.Unlock()

	<-ctx.Done()
	c.mu.Lock()
	c.ctx = nil
	c.mu.Unlock()
	c.wg.Wait()
}

func (c *PodCache) startLocked(w *nodeWatch) {
	ctx, cancel := context.WithCancel(c.ctx)
	w.stop = cancel
	c.wg.Go(func() { w.Run(ctx) })
	c.wg.Go(func() {
		if !WaitForAll(ctx, w.Synced()) {
			return
		}
		w.onSynced()
		if WaitForAll(ctx, c.pair.Home.syncedChannels()...) {
			c.pair.NotifyWantedChanged()
		}
	})
}

// updateWatches makes the watches match the nodes in the pair's state, and reports whether they have changed. A node
// that is no longer listed is watched until it is empty, so that its pods keep their twins and copies.
func (c *PodCache) updateWatches() (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var watches []*nodeWatch
	for _, w := range c.all() {
		if c.pair.isListed(w.node) || w.Len() > 0 {
			watches = append(watches, w)
		} else {
			w.stop()
			changed = true
		}
	}

	var added []*nodeWatch
	for node := range c.pair.State().Pools {
		if !c.HasNode(node) {
			added = append(added, c.newWatch(node))
		}
	}

	c.watches.Store(new(append(watches, added...))) // before the first event, whose handlers look the pod up
	if c.ctx != nil {
		for _, w := range added {
			c.startLocked(w)
		}
	}
	return changed || len(added) > 0
}

func (c *PodCache) all() []*nodeWatch { return *c.watches.Load() }

// watchOf returns the watch of a node, or nil.
func (c *PodCache) watchOf(node string) *nodeWatch {
	for _, w := range c.all() {
		if w.node == node {
			return w
		}
	}
	return nil
}

// HasNode reports whether a node is one of the pair's.
func (c *PodCache) HasNode(node string) bool { return c.watchOf(node) != nil }

// HasSynced reports whether the watches of all nodes have synced. It becomes false again when a node is added.
func (c *PodCache) HasSynced() bool {
	return !slices.ContainsFunc(c.all(), func(w *nodeWatch) bool { return !w.HasSynced() })
}

// Get returns a pod, or false. A pod that was recreated on another node can be in two watches for a moment; then it
// returns the newer one.
func (c *PodCache) Get(namespace, name string) (newest *corev1.Pod, found bool) {
	for _, w := range c.all() {
		if pod, ok := w.Get(namespace, name); ok && (!found || newest.CreationTimestamp.Before(&pod.CreationTimestamp)) {
			newest = pod
			found = true
		}
	}
	return newest, found
}

// List returns all pods in unspecified order.
func (c *PodCache) List() []*corev1.Pod { return c.collect((*nodeWatch).List) }

// ListOn returns the pods on one node, and whether its watch exists and has synced.
func (c *PodCache) ListOn(node string) (pods []*corev1.Pod, synced bool) {
	w := c.watchOf(node)
	if w == nil {
		return nil, false
	}
	synced = w.HasSynced() // first, so that true implies a complete list
	return w.List(), synced
}

// Index returns the pods with the given value in the named index.
func (c *PodCache) Index(indexer, value string) []*corev1.Pod {
	return c.collect(func(w *nodeWatch) []*corev1.Pod { return w.Index(indexer, value) })
}

// Any reports whether a pod with the given value in the named index matches. It reads only a few pods if many do.
func (c *PodCache) Any(indexer, value string, match func(*corev1.Pod) bool) bool {
	return slices.ContainsFunc(c.all(), func(w *nodeWatch) bool { return w.Any(indexer, value, match) })
}

// NamespacesWith returns the namespaces in which a pod matches.
func (c *PodCache) NamespacesWith(match func(*corev1.Pod) bool) map[string]bool {
	found := map[string]bool{}
	for _, w := range c.all() {
		for _, namespace := range w.IndexValues(cache.NamespaceIndex) {
			if !found[namespace] && w.Any(cache.NamespaceIndex, namespace, match) {
				found[namespace] = true
			}
		}
	}
	return found
}

func (c *PodCache) collect(list func(*nodeWatch) []*corev1.Pod) []*corev1.Pod {
	watches := c.all()
	pods := list(watches[0])
	for _, w := range watches[1:] {
		pods = append(pods, list(w)...)
	}
	return pods
}

// Swap stores now in place of before, unless the watch has replaced before in the meantime.
func (c *PodCache) Swap(before, now *corev1.Pod) {
	if w := c.watchOf(before.Spec.NodeName); w != nil {
		w.Swap(before, now)
	}
}
