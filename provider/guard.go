package provider

import (
	"context"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// A virtual node's taint does not repel pods that tolerate every taint, such as CNI operators, although they did not
// opt in to offloading. A guard does: it is a placeholder pod that is bound to the node but never runs, and whose
// required anti-affinity keeps out the pods of namespaces that are closed for offloading.

// indexByNode indexes guard pods by the name of their node. Each node of a peer has its own guards, because the nodes
// come and go separately, and their labels may call for different topology keys.
const indexByNode = "node"

// guardManager holds the caches and state that the guards of all virtual nodes share. A nil guardManager disables
// guards.
type guardManager struct {
	cfg  *Config
	home *reflector.Home
	pods *informer.Cache[*corev1.Pod]

	nodeAdded chan struct{} // capacity 1; signaled when a virtual node is added
	ready     chan struct{} // closed once pods has synced, and template and karpenter are set
	template  *corev1.Pod
	karpenter atomic.Bool
	boundPods *informer.Cache[*corev1.Pod] // runs only with Karpenter

	openChanges chan struct{} // capacity 1; signaled when the set of open namespaces may have changed

	mu          sync.Mutex
	reconcilers map[string]*guardReconciler // guarded by mu; by node name
}

// newGuardManager returns nil if no namespace is configured for guard pods.
func newGuardManager(cfg *Config) *guardManager {
	if cfg.VolumeNamespace == "" {
		return nil
	}

	g := &guardManager{cfg: cfg, reconcilers: map[string]*guardReconciler{}, openChanges: make(chan struct{}, 1),
		nodeAdded: make(chan struct{}, 1), ready: make(chan struct{})}
	g.boundPods = newBoundPods(cfg, g.enqueueAll)
	g.pods = informer.New(informer.Options[*corev1.Pod]{
		Name: "guards of virtual nodes",
		ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoreV1().Pods(cfg.VolumeNamespace), func(o *metav1.ListOptions) {
			o.LabelSelector = v1alpha1.LabelGuard
		}),
		Indexers: cache.Indexers{indexByNode: func(obj any) ([]string, error) {
			return []string{obj.(*corev1.Pod).Spec.NodeName}, nil
		}},
		Changed: func(oldPod, newPod *corev1.Pod) {
			for _, pod := range []*corev1.Pod{oldPod, newPod} {
				if pod != nil {
					g.enqueue(pod.Spec.NodeName)
				}
			}
		},
	})
	return g
}

// run runs the shared caches and pollers until ctx is done.
func (g *guardManager) run(ctx context.Context) {
	if g == nil {
		return
	}

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { g.retryRejectedPods(ctx) })
	wg.Go(func() { g.pods.Run(ctx) })
	if receive(ctx, g.nodeAdded) && receive(ctx, g.pods.Synced()) {
		g.template = guardTemplate(controllerPod(ctx, g.cfg))
		g.pollKarpenter(ctx)
	}
}

// receive waits for a channel, and returns false if ctx is done first.
func receive[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// add registers and returns the reconciler for a peer's node. The caller must run it.
func (g *guardManager) add(peer, poolSuffix string, n *nodeController) *guardReconciler {
	if g == nil {
		return nil
	}

	reconciler := &guardReconciler{manager: g, peer: peer, node: n.name, poolSuffix: poolSuffix, owner: n,
		wake: make(chan struct{}, 1)}
	reconciler.podCount.Store(1)
	loop.Trigger(g.nodeAdded)
	g.mu.Lock()
	defer g.mu.Unlock()

	g.reconcilers[n.name] = reconciler
	return reconciler
}

// remove unregisters the reconciler of a deleted node.
func (g *guardManager) remove(node string) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.reconcilers, node)
}

// enqueue triggers a reconcile of the guards of a node. It does not block.
func (g *guardManager) enqueue(node string) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if reconciler := g.reconcilers[node]; reconciler != nil {
		reconciler.enqueue()
	}
}

// enqueueAll triggers a reconcile of all guards. It does not block.
func (g *guardManager) enqueueAll() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, reconciler := range g.reconcilers {
		reconciler.enqueue()
	}
}
