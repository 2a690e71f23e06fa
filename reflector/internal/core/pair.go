package core

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// PairHooks connect the watches of a Pair to the controllers. All are required, and none may block. The
// watches of different nodes call them concurrently.
type PairHooks struct {
	// TrimPod reduces a local pod before it is cached.
	TrimPod func(*corev1.Pod)
	// OnPodChange is called for each change of a local pod, and OnTwinChange for each change of a twin. before is nil for
	// an added pod, and after for a deleted one.
	OnPodChange  func(before, after *corev1.Pod)
	OnTwinChange func(ns *RemoteNamespace, before, after *corev1.Pod)
	// OnWatchStart may start further watches in wg when the watch of a kind starts. They must stop when ctx is canceled,
	// and nothing waits for them to sync. It is called with the lock of the tenant namespace held.
	OnWatchStart func(ctx context.Context, ns *RemoteNamespace, k Kind, wg *sync.WaitGroup)
	// HasVolumes reports whether a tenant namespace has, or will have, the data of a volume.
	HasVolumes func(ns *RemoteNamespace) bool
}

// Pair is the state of one peer and its virtual nodes that all controllers share. It is safe for concurrent use.
type Pair struct {
	Home   *Home
	Config PairConfig
	Hooks  PairHooks // must be set before Run, and not change afterwards
	Pods   *PodCache

	Metrics         *PairMetrics
	Changes         *ChangeTracker
	Expectations    *Expectations
	StatusLimiter   StatusLimiter
	SandboxFailures EventFindings // results of translate.SandboxFailure
	ScaleUps        EventFindings // results of autoscaler.ScaleUpOf
	Budget          *ByteBudget   // limits what the watches of the peer cache

	state          atomic.Pointer[State]
	suspended      atomic.Bool   // the budget was exceeded, and the watches are stopped
	inactive       atomic.Bool   // the peer runs no pod of home, and may run none
	inventoryStale chan struct{} // has a value when the inventory may be out of date; capacity 1
	reconnected    chan struct{} // has a value when the peer has become reachable again; capacity 1
	listSlots      chan struct{} // semaphore for the first lists of tenant namespaces
	unlisted       atomic.Int32  // tenant namespaces that have not finished their first attempt to list

	mu         sync.RWMutex
	ctx        context.Context             // guarded by mu; nil unless Run is running
	startedAt  time.Time                   // guarded by mu; when Run was called
	namespaces map[string]*RemoteNamespace // guarded by mu; by local namespace
	syncErrors map[Key]SyncError           // guarded by mu
	wg         sync.WaitGroup              // the watches of the tenant namespaces
}

// NewPair returns a pair without hooks. It gets keys only after Home.AddPair.
func NewPair(h *Home, cfg PairConfig) *Pair {
	p := &Pair{
		Home: h, Config: cfg, Metrics: newPairMetrics(cfg.Peer), Changes: newChangeTracker(), Expectations: newExpectations(),
		Budget: newPeerBudget(), inventoryStale: make(chan struct{}, 1),
		reconnected: make(chan struct{}, 1), listSlots: make(chan struct{}, maxConcurrentLists),
		namespaces: map[string]*RemoteNamespace{}, syncErrors: map[Key]SyncError{},
	}
	p.state.Store(&State{})
	p.MarkInventoryStale()
	p.Pods = newPodCache(p)
	return p
}

// Run watches the local pods and the tenant namespaces until ctx is canceled, and returns when all watches have
// stopped. It must be called only once.
func (p *Pair) Run(ctx context.Context) {
	p.mu.Lock()
	p.ctx = ctx
	p.startedAt = time.Now()
	for _, ns := range p.namespaces {
		ns.start(ctx)
	}
	p.mu.Unlock()
	p.wg.Go(func() { p.runWatchChecks(ctx) })

	p.Pods.run(ctx)

	p.mu.Lock()
	p.ctx = nil
	for _, ns := range p.namespaces {
		ns.stop()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// NotifyWantedChanged calls PairConfig.WantedChanged.
func (p *Pair) NotifyWantedChanged() {
	if p.Config.WantedChanged != nil {
		p.Config.WantedChanged()
	}
}

// MarkInventoryStale requests a new count. It does not block.
func (p *Pair) MarkInventoryStale() { loop.Trigger(p.inventoryStale) }

// Namespace returns the tenant namespace of a local namespace, or nil.
func (p *Pair) Namespace(local string) *RemoteNamespace {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.namespaces[local]
}

// SyncedNamespaces returns the tenant namespaces whose caches have synced.
func (p *Pair) SyncedNamespaces() []*RemoteNamespace {
	p.mu.RLock()
	defer p.mu.RUnlock()
	var out []*RemoteNamespace
	for _, ns := range p.namespaces {
		if ns.HasSynced() {
			out = append(out, ns)
		}
	}
	return out
}

// enqueueNamespace enqueues every pod of a local namespace, and everything in its tenant namespace.
func (p *Pair) enqueueNamespace(namespace string) {
	for _, pod := range p.Pods.Index(cache.NamespaceIndex, namespace) {
		p.Home.Queue.Add(p.PodKey(pod.Namespace, pod.Name))
		p.EnqueueReferences(pod)
	}
	if ns := p.Namespace(namespace); ns != nil {
		ns.enqueueAll()
	}
}

// EnqueueReferencingPods enqueues the pods that reference an object and, if references is set, everything else that
// they reference.
func (p *Pair) EnqueueReferencingPods(k Key, references bool) {
	p.MarkInventoryStale()
	for _, pod := range p.ReferencingPods(k.Kind, k.Namespace, k.Name) {
		p.Home.Queue.Add(p.PodKey(pod.Namespace, pod.Name))
		if references {
			p.EnqueueReferences(pod)
		}
	}
}

// EnqueueReferences enqueues the objects that a pod references, and its token Secret.
func (p *Pair) EnqueueReferences(pod *corev1.Pod) {
	if IsIdle(pod) {
		return
	}
	ForEachReference(pod, func(k Kind, name string) { p.Home.Queue.Add(p.KeyFor(k, pod.Namespace, name)) })
	for _, name := range translate.EphemeralClaims(pod) {
		p.Home.Queue.Add(p.KeyFor(KindPVC, pod.Namespace, name)) // other pods may mount it while this one exists
	}
	if translate.NeedsTokenSecret(&pod.Spec) {
		p.Home.Queue.Add(p.KeyFor(KindToken, pod.Namespace, translate.TokenSecretName(pod.UID)))
	}
}

// AllNamespaces returns the tenant namespaces, whether they have synced or not.
func (p *Pair) AllNamespaces() []*RemoteNamespace {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return slices.Collect(maps.Values(p.namespaces))
}

// RunContext returns the context of Run, or nil if the pair is not running.
func (p *Pair) RunContext() context.Context {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.ctx
}

// StartedAt returns when Run was called.
func (p *Pair) StartedAt() time.Time {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.startedAt
}

// InventoryStale returns a channel that has a value when the objects in the peer may have changed. It is for one
// receiver.
func (p *Pair) InventoryStale() <-chan struct{} { return p.inventoryStale }
