package core

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// HomeHooks connect a Home to the controllers. All are required.
type HomeHooks struct {
	// Reconcile performs the next step for a key. It returns when to requeue the key (0: never), or an error to retry
	// with backoff.
	Reconcile func(ctx context.Context, k Key) (time.Duration, error)
	// OnNamespaceChange is called when a namespace is added or deleted, or its labels or annotations change.
	OnNamespaceChange func()
	// CompleteEnv adds to env what is derived from the caches of controllers.
	CompleteEnv func(ns *RemoteNamespace, env *translate.Env)
}

// Home is the state of the consumer that all pairs and controllers share. It is safe for concurrent use.
type Home struct {
	Config     HomeConfig
	Queue      *PerNodeQueues
	Namespaces *informer.Cache[*corev1.Namespace]
	Budget     *ByteBudget // limits the objects that are sent to peers

	// These fields must be filled before the first call of Run or NewPair, and not change afterwards.
	Hooks   HomeHooks
	Copiers map[Kind]Copier

	requestOnce      sync.Once
	watchesRequested chan struct{} // closed by RequestWatches

	mu    sync.RWMutex
	pairs map[string]*Pair // guarded by mu; by PairConfig.Node
}

// NewHome returns a Home without pairs, hooks or copiers.
func NewHome(cfg HomeConfig) *Home {
	h := &Home{
		Config: cfg, Budget: newSendBudget(), Copiers: map[Kind]Copier{},
		watchesRequested: make(chan struct{}), pairs: map[string]*Pair{},
	}
	h.Queue = newPerNodeQueues("twins", h.processNextItem)
	h.Namespaces = informer.New(informer.Options[*corev1.Namespace]{
		Name: "namespaces", ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoreV1().Namespaces(), nil),
		Trim: trimNamespace, Changed: h.onNamespaceChange,
	})
	return h
}

// Run runs the namespace cache, the copiers and the workers until ctx is canceled, and returns when they have stopped.
func (h *Home) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { h.Namespaces.Run(ctx) })
	for k, c := range h.Copiers {
		wg.Go(func() {
			// Volumes of class spillway are provisioned without a peer too.
			if k == KindPVC || WaitForAll(ctx, h.watchesRequested, h.Namespaces.Synced()) {
				c.Run(ctx)
			}
		})
	}

	h.Queue.run(ctx)
	wg.Wait()
}

// RequestWatches starts the watches that only a cluster with peers or open namespaces needs. It is idempotent.
func (h *Home) RequestWatches() { h.requestOnce.Do(func() { close(h.watchesRequested) }) }

// HasRequestedWatches reports whether RequestWatches was called.
func (h *Home) HasRequestedWatches() bool {
	select {
	case <-h.watchesRequested:
		return true
	default:
		return false
	}
}

// AddPair registers a pair and creates its queue.
func (h *Home) AddPair(p *Pair) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.RequestWatches()
	h.Queue.addNode(p.Config.Node)
	h.pairs[p.Config.Node] = p
}

// RemovePair drops the pair of a virtual node, its queue and its share of the budget.
func (h *Home) RemovePair(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.pairs[node]; p != nil {
		for _, pod := range p.Pods.List() {
			h.Budget.Release(LocalPodKey(pod))
		}
		p.closeNamespaces(nil)
	}
	delete(h.pairs, node)
	h.Queue.removeNode(node)
}

// trimNamespace drops all annotations but the data residency rule and OpenShift's allocations.
func trimNamespace(ns *corev1.Namespace) {
	all := ns.Annotations
	ns.Annotations = nil
	ns.ManagedFields = nil
	for _, key := range []string{residency.Annotation, translate.AnnotationSCCUsers, translate.AnnotationSCCGroups,
		translate.AnnotationSCCLevel} {
		if value, ok := all[key]; ok {
			metav1.SetMetaDataAnnotation(&ns.ObjectMeta, key, value)
		}
	}
}

// WaitForAll reports whether a receive from every channel succeeded before ctx was canceled.
func WaitForAll(ctx context.Context, all ...<-chan struct{}) bool {
	for _, c := range all {
		select {
		case <-c:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// Pair returns the pair that a virtual node belongs to, or nil.
func (h *Home) Pair(node string) *Pair {
	h.mu.RLock()
	defer h.mu.RUnlock()

	if p := h.pairs[node]; p != nil {
		return p
	}

	for _, p := range h.pairs {
		if p.Pods.HasNode(node) {
			return p
		}
	}
	return nil
}

// ForEachPair calls do for every pair, while holding a read lock.
func (h *Home) ForEachPair(do func(*Pair)) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, p := range h.pairs {
		do(p)
	}
}

// HasSynced reports whether all caches of home have synced.
func (h *Home) HasSynced() bool {
	for _, c := range h.Copiers {
		if !c.HasSynced() {
			return false
		}
	}
	return h.HasBaseSynced()
}

// syncedChannels returns channels that are closed when the caches of home have synced.
func (h *Home) syncedChannels() []<-chan struct{} {
	all := []<-chan struct{}{h.Namespaces.Synced()}
	for _, c := range h.Copiers {
		all = append(all, c.SyncedChannels()...)
	}
	return all
}

// HasBaseSynced reports whether the caches that run even without peers have synced.
func (h *Home) HasBaseSynced() bool {
	return h.Namespaces.HasSynced() && h.Copiers[KindPVC].HasSynced() && h.Config.Rules.Synced()
}

func (h *Home) onNamespaceChange(before, after *corev1.Namespace) {
	if before != nil && after != nil && maps.Equal(before.Labels, after.Labels) && maps.Equal(before.Annotations, after.Annotations) {
		return
	}
	h.Hooks.OnNamespaceChange()
	h.EnqueueNamespace(cmp.Or(after, before).Name)
}

// EnqueueNamespace enqueues everything in a namespace whose rules may have changed, for all pairs. It does not block.
func (h *Home) EnqueueNamespace(namespace string) {
	h.NotifyOpenChanged()
	h.ForEachPair(func(p *Pair) {
		p.enqueueNamespace(namespace)
		p.NotifyWantedChanged()
	})
}

// NotifyOpenChanged calls HomeConfig.OpenChanged.
func (h *Home) NotifyOpenChanged() {
	if h.Config.OpenChanged != nil {
		h.Config.OpenChanged()
	}
}

// AllowsPods reports whether pods of a namespace may be offloaded.
func (h *Home) AllowsPods(ns *corev1.Namespace) bool {
	return h.Config.Rules.Namespace(ns).Refusal == ""
}

// IsOpen reports whether pods of a namespace may be offloaded, or pods in peers may use its Services.
func (h *Home) IsOpen(ns *corev1.Namespace) bool {
	rules := h.Config.Rules.Namespace(ns)
	return rules.Refusal == "" || rules.Serves
}

// processNextItem reconciles one key. It returns false when the queue is shut down.
func (h *Home) processNextItem(ctx context.Context, queue WorkQueue) bool {
	k, quit := queue.Get()
	if quit {
		return false
	}
	defer queue.Done(k)

	if ctx.Err() != nil {
		return true
	}

	after, err := h.Hooks.Reconcile(ctx, k)
	switch {
	case err != nil:
		h.Config.Log.Debug("reconcile failed", zap.String("node", k.Node), zap.String("kind", string(k.Kind)),
			zap.String("namespace", k.Namespace), zap.String("name", k.Name),
			zap.Int("attempt", queue.NumRequeues(k)), zap.Error(err))
		queue.AddRateLimited(k)
	case after > 0:
		queue.AddAfter(k, after)
	default:
		queue.Forget(k)
	}

	return true
}
