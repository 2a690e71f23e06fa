package reflector

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// HomeConfig configures the consumer's side.
type HomeConfig struct {
	// Client is a client for the consumer's API server.
	Client kubernetes.Interface
	// Origin is the consumer's cluster id. It is the value of the origin label on every object that is created in a
	// peer.
	Origin string
	// Rules decides what may leave the cluster.
	Rules Rules
	// VolumeNamespace is the namespace of the backing PVCs of volumes that are provisioned at home. If it is empty, no
	// such volumes are provisioned.
	VolumeNamespace string
	// OpenChanged is called when Open may have changed. It must not block. May be nil.
	OpenChanged func()
	// Events records Events for the user.
	Events record.EventRecorder
	Log    *zap.Logger
}

// Home is the consumer's side of all pairs: what they share. Safe for concurrent use.
type Home struct {
	cfg   HomeConfig
	queue *perNodeQueues

	namespaces *informer.Cache[*corev1.Namespace]
	copiers    map[kind]objectCopier // never changed
	events     *eventController
	policies   *typedCopier[*networkingv1.NetworkPolicy]
	pods       *homePodCache // of the real nodes
	volumes    *volumeController
	budget     *byteBudget // of the objects that go to peers, by namespace

	watchesRequested chan struct{} // closed by need
	requestWatches   func()        // starts the watches that only a cluster with peers or open namespaces needs
	externalReported atomic.Bool   // Outside has given an answer

	mu    sync.RWMutex // guards pairs
	pairs map[string]*Pair
}

// NewHome returns a Home without pairs. Nothing happens before Run.
func NewHome(cfg HomeConfig) *Home {
	h := &Home{cfg: cfg, pairs: map[string]*Pair{}, watchesRequested: make(chan struct{}), budget: newSendBudget()}
	h.requestWatches = sync.OnceFunc(func() { close(h.watchesRequested) })
	h.queue = newPerNodeQueues("twins", h.processNextItem)
	core := cfg.Client.CoreV1()
	h.namespaces = informer.New(informer.Options[*corev1.Namespace]{
		Name: "namespaces", ListWatch: informer.ListWatch(cfg.Client, core.Namespaces(), nil),
		Trim: trimNamespace, Changed: h.onNamespaceChange,
	})
	h.pods, h.policies = newHomePodCache(h), newCopier(h, h.networkPolicyConfig())
	h.volumes = newVolumeController(h)
	h.copiers = map[kind]objectCopier{
		kindConfigMap: newCopier(h, configMapConfig()), kindSecret: newCopier(h, secretConfig()),
		kindService: newCopier(h, h.serviceConfig()), kindEndpointSlice: newCopier(h, endpointSliceConfig()),
		kindIngress:       newCopier(h, ingressConfig()),
		kindNetworkPolicy: h.policies,
		kindPVC:           h.volumes.pvcs,
		kindPDB:           newCopier(h, (&pdbTracker{home: h, decreasingSince: map[key]time.Time{}}).config()),
	}
	h.events = newEventLoop(h)
	return h
}

// trimNamespace drops all annotations but the data residency rule and OpenShift's allocations.
func trimNamespace(ns *corev1.Namespace) {
	all := ns.Annotations
	ns.Annotations, ns.ManagedFields = nil, nil
	for _, key := range []string{residency.Annotation, translate.AnnotationSCCUsers, translate.AnnotationSCCGroups, translate.AnnotationSCCLevel} {
		if value, ok := all[key]; ok {
			metav1.SetMetaDataAnnotation(&ns.ObjectMeta, key, value)
		}
	}
}

// Run runs the watches and workers until ctx is canceled, and returns when they have stopped.
func (h *Home) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { h.namespaces.Run(ctx) })
	wg.Go(func() { h.pods.run(ctx) })
	wg.Go(func() { h.volumes.pvs.Run(ctx) })
	for k, l := range h.copiers {
		wg.Go(func() {
			// Volumes of class spillway are provisioned without a peer too.
			if k == kindPVC || waitForAll(ctx, h.watchesRequested, h.namespaces.Synced()) {
				l.Run(ctx)
			}
		})
	}
	wg.Go(func() { h.events.run(ctx) })
	h.queue.run(ctx)
	wg.Wait()
}

// waitForAll reports whether a receive from every channel succeeded before ctx was canceled.
func waitForAll(ctx context.Context, all ...<-chan struct{}) bool {
	for _, c := range all {
		select {
		case <-c:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// Attach adds the pair of a virtual node. It panics when the node already has one. The pair is idle until its Run.
func (h *Home) Attach(cfg PairConfig) *Pair {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, ok := h.pairs[cfg.Node]; ok {
		panic("reflector: node " + cfg.Node + " attached twice")
	}
	h.requestWatches()
	h.queue.addNode(cfg.Node)
	p := newPair(h, cfg)
	h.pairs[cfg.Node] = p
	return p
}

// Detach forgets the pair of a virtual node, after its Run has returned.
func (h *Home) Detach(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.pairs[node]; p != nil {
		for _, pod := range p.pods.List() {
			h.events.forget(pod.UID)
			h.budget.release(localPodKey(pod))
		}
		p.closeNamespaces(nil)
	}
	delete(h.pairs, node)
	h.queue.removeNode(node)
}

func (h *Home) pair(node string) *Pair {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.pairs[node]
}

func (h *Home) forEachPair(do func(*Pair)) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, p := range h.pairs {
		do(p)
	}
}

// hasSynced reports whether all caches of home have synced.
func (h *Home) hasSynced() bool {
	for _, l := range h.copiers {
		if !l.HasSynced() {
			return false
		}
	}
	return h.hasBaseSynced()
}

// syncedChannels returns channels that are closed when the caches of home have synced.
func (h *Home) syncedChannels() []<-chan struct{} {
	all := []<-chan struct{}{h.namespaces.Synced(), h.volumes.pvs.Synced()}
	for _, l := range h.copiers {
		all = append(all, l.syncedChannel())
	}
	return all
}

// hasBaseSynced reports whether the caches that run even without peers have synced.
func (h *Home) hasBaseSynced() bool {
	return h.namespaces.HasSynced() && h.volumes.pvcs.HasSynced() && h.volumes.pvs.HasSynced() && h.cfg.Rules.Synced()
}

func (h *Home) onNamespaceChange(before, now *corev1.Namespace) {
	if before != nil && now != nil && maps.Equal(before.Labels, now.Labels) && maps.Equal(before.Annotations, now.Annotations) {
		return
	}
	h.enqueueNamespacePolicies(anyPolicy)
	h.notifyOpenChanged()
	name := cmp.Or(now, before).Name
	h.forEachPair(func(p *Pair) {
		p.enqueueNamespace(name)
		p.notifyWantedChanged()
	})
}

func (h *Home) allowsPods(ns *corev1.Namespace) bool {
	return h.cfg.Rules.Namespace(ns).Refusal == ""
}

// isOpen reports whether pods of a namespace may be offloaded, or pods in peers may use its Services.
func (h *Home) isOpen(ns *corev1.Namespace) bool {
	rules := h.cfg.Rules.Namespace(ns)
	return rules.Refusal == "" || rules.Serves
}

// processNextItem takes one key and does one step. It returns false when the queue is shut down.
func (h *Home) processNextItem(ctx context.Context, queue workQueue) bool {
	k, quit := queue.Get()
	if quit {
		return false
	}
	defer queue.Done(k)
	sync := h.volumes.reconcile // of no node
	if k.node != "" {
		p := h.pair(k.node)
		if p == nil {
			queue.Forget(k)
			return true
		}
		sync = p.reconcile
	}
	if ctx.Err() != nil {
		return true
	}
	after, err := sync(ctx, k)
	switch {
	case err != nil:
		h.cfg.Log.Debug("step did not succeed", zap.String("node", k.node), zap.String("kind", string(k.kind)),
			zap.String("namespace", k.namespace), zap.String("name", k.name),
			zap.Int("attempt", queue.NumRequeues(k)), zap.Error(err))
		queue.AddRateLimited(k)
	case after > 0:
		queue.AddAfter(k, after)
	default:
		queue.Forget(k)
	}
	return true
}
