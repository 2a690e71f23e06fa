package provider

import (
	"context"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// The taint keeps off a virtual node what does not tolerate it. What tolerates every taint, such as the operators of network plug-ins, did
// not ask to leave home either: a guard keeps it off. That is a pod on the node that runs nowhere, and whose anti-affinity the scheduler
// obeys: no pod of a namespace that is closed for offloading comes to its node.

// guardPeer files guards by the peering of their node.
const guardPeer = "peer"

// guards are those of all virtual nodes.
type guards struct {
	cfg  *Config
	home *reflector.Home
	pods *informer.Cache[*corev1.Pod]

	added     chan struct{} // capacity 1: there is a virtual node
	ready     chan struct{} // closed once pods has synced, and template and karpenter are set
	template  *corev1.Pod
	karpenter atomic.Bool
	boundPods *informer.Cache[*corev1.Pod] // runs only with Karpenter

	opened chan struct{} // capacity 1: other namespaces may be open

	mu sync.Mutex
	of map[string]*guard // guarded by mu; by peering, while it has a node
}

// newGuards returns guards without any; nil where they have no namespace to be in.
func newGuards(cfg *Config) *guards {
	if cfg.VolumeNamespace == "" {
		return nil
	}
	g := &guards{cfg: cfg, of: map[string]*guard{}, opened: make(chan struct{}, 1), added: make(chan struct{}, 1), ready: make(chan struct{})}
	g.boundPods = newBoundPods(cfg, g.lookAll)
	g.pods = informer.New(informer.Options[*corev1.Pod]{
		Name: "guards of virtual nodes",
		ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoreV1().Pods(cfg.VolumeNamespace), func(o *metav1.ListOptions) {
			o.LabelSelector = v1alpha1.LabelGuard
		}),
		Indexers: cache.Indexers{guardPeer: func(obj any) ([]string, error) {
			return []string{obj.(*corev1.Pod).Labels[v1alpha1.LabelGuard]}, nil
		}},
		Changed: func(before, now *corev1.Pod) {
			for _, pod := range []*corev1.Pod{before, now} {
				if pod != nil {
					g.look(pod.Labels[v1alpha1.LabelGuard])
				}
			}
		},
	})
	return g
}

// run follows the guards until ctx ends.
func (g *guards) run(ctx context.Context) {
	if g == nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { g.tryAgain(ctx) })
	wg.Go(func() { g.pods.Run(ctx) })
	if receive(ctx, g.added) && receive(ctx, g.pods.Synced()) {
		g.template = guardTemplate(controllerPod(ctx, g.cfg))
		g.pollKarpenter(ctx)
	}
}

// receive waits for a channel, and returns false if ctx ends first.
func receive[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// add returns the guard of a peer's node. Nothing happens before its run.
func (g *guards) add(peer string, n *node) *guard {
	if g == nil {
		return nil
	}
	one := &guard{all: g, peer: peer, node: n.name, owner: n, wake: make(chan struct{}, 1)}
	one.places.Store(1)
	select {
	case g.added <- struct{}{}:
	default:
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.of[peer] = one
	return one
}

// drop forgets the guard of a node that is gone.
func (g *guards) drop(peer string) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.of, peer)
}

// look has the guard of a peer's node looked at again. It does not block.
func (g *guards) look(peer string) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if one := g.of[peer]; one != nil {
		one.look()
	}
}

// lookAll has all guards looked at again. It does not block.
func (g *guards) lookAll() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, one := range g.of {
		one.look()
	}
}
