package reflector

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/internal/events"
	"github.com/spillway-dev/spillway/reflector/internal/objects"
	"github.com/spillway-dev/spillway/reflector/internal/volumes"
)

// Home is the consumer's side of all pairs. It is safe for concurrent use.
type Home struct {
	core    *core.Home
	objects *objects.Controller
	volumes *volumes.Controller
	events  *events.Controller

	mu    sync.RWMutex
	pairs map[string]*Pair // guarded by mu; by PairConfig.Node
}

// NewHome returns a Home without pairs. Nothing happens before Run.
func NewHome(cfg HomeConfig) *Home {
	h := &Home{core: core.NewHome(cfg), pairs: map[string]*Pair{}}
	h.objects = objects.New(h.core)
	h.events = events.New(h.core)
	h.volumes = volumes.New(h.core, h.events)
	h.events.SetPVCs(h.volumes)
	h.core.Hooks = core.HomeHooks{
		Reconcile:         h.reconcile,
		OnNamespaceChange: h.objects.OnNamespaceChange,
		CompleteEnv:       h.objects.CompleteEnv,
	}
	return h
}

// Run runs the watches and workers until ctx is canceled, and returns when they have stopped.
func (h *Home) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { h.objects.Run(ctx) })
	wg.Go(func() { h.events.Run(ctx) })
	h.core.Run(ctx)
	wg.Wait()
}

// reconcile passes a key to its controller.
func (h *Home) reconcile(ctx context.Context, k core.Key) (time.Duration, error) {
	if k.Node == "" {
		return h.volumes.Reconcile(ctx, k)
	}
	if p := h.pair(k.Node); p != nil {
		return p.reconcile(ctx, k)
	}
	return 0, nil
}

// Attach adds the pair of a peer. It panics if cfg.Node already has one. The pair does nothing before its Run.
func (h *Home) Attach(cfg PairConfig) *Pair {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, ok := h.pairs[cfg.Node]; ok {
		panic("reflector: node " + cfg.Node + " attached twice")
	}
	p := newPair(h, cfg)
	h.core.AddPair(p.core)
	h.pairs[cfg.Node] = p
	return p
}

// Detach removes the pair with that PairConfig.Node. Call it after the pair's Run has returned.
func (h *Home) Detach(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.core.RemovePair(node)
	if p := h.pairs[node]; p != nil {
		for _, pod := range p.core.Pods.List() {
			h.events.Forget(pod.UID)
		}
	}
	delete(h.pairs, node)
}

// pair returns the pair that a virtual node belongs to, or nil.
func (h *Home) pair(node string) *Pair {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if p := h.core.Pair(node); p != nil {
		return h.pairs[p.Config.Node]
	}
	return nil
}

// RulesChanged enqueues everything in a namespace whose Rules may have changed. It does not block.
func (h *Home) RulesChanged(namespace string) { h.core.EnqueueNamespace(namespace) }

// Open lists the namespaces whose pods may be offloaded. The caller must not modify them. The second result is false
// until the namespaces and rules have synced.
func (h *Home) Open() ([]*corev1.Namespace, bool) {
	if !h.core.Namespaces.HasSynced() || !h.core.Config.Rules.Synced() {
		return nil, false
	}
	var open []*corev1.Namespace
	for _, ns := range h.core.Namespaces.List() {
		if h.core.AllowsPods(ns) {
			open = append(open, ns)
		}
	}
	return open, true
}

// Namespace returns a cached namespace of home. It has only the annotations for data residency and OpenShift's
// allocations. The caller must not modify it.
func (h *Home) Namespace(name string) (*corev1.Namespace, bool) {
	return h.core.Namespaces.Get("", name)
}

// Excluded lists, sorted, the namespaces whose data residency rule allows no new pod on a virtual node.
func (h *Home) Excluded(node string) []string {
	var names []string
	for _, ns := range h.core.Namespaces.List() {
		if _, hasRule := ns.Annotations[residency.Annotation]; hasRule && h.core.Grant(ns.Name, node).Rule.Verdict != residency.Allowed {
			names = append(names, ns.Name)
		}
	}
	slices.Sort(names)
	return names
}

// RejectedTemplates returns the templates whose pods are to be kept off a virtual node because its peer rejects them
// or one was just taken back, and when to call it again.
// With the zero time, the result is valid until OpenChanged is called.
func (h *Home) RejectedTemplates(node string) ([]Template, time.Time) {
	if p := h.pair(node); p != nil {
		return p.pods.RejectedTemplates(node)
	}
	return nil, time.Time{}
}

// ExternalEndpoints returns, sorted, the custom endpoints outside of this cluster (machines and offloaded pods) of the
// Services that pods in peers may use. It returns false while they are not known.
func (h *Home) ExternalEndpoints() (addresses []netip.Addr, known bool) {
	return h.objects.ExternalEndpoints()
}

// Volumes lists the volumes in a peer by namespace/name of their PVCs, or by their own name if they have no claimRef.
// The second result is false until the cache has synced.
func (h *Home) Volumes(peer string) (names []string, known bool) { return h.volumes.Volumes(peer) }

// DropVolumes deletes the PersistentVolumes of a peer that is permanently gone, without contacting it. Bound volumes
// are removed with their PVCs, which become Lost. Call it until it reports done.
func (h *Home) DropVolumes(ctx context.Context, peer string) (done bool, err error) {
	return h.volumes.DropVolumes(ctx, peer)
}
