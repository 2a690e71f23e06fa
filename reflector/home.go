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

// HomeConfig says which cluster is the consumer.
type HomeConfig struct {
	// Client reaches the consumer's API server.
	Client kubernetes.Interface
	// Origin is the consumer's cluster id, the value of the origin label on everything made in a peer.
	Origin string
	// Rules says what may leave the cluster.
	Rules Rules
	// VolumeNamespace is where the claims are made behind volumes whose first pod stays at home. Empty: there are none.
	VolumeNamespace string
	// OpenChanged is called when Open may have changed. It must not block. May be nil.
	OpenChanged func()
	// Events receives what the user must act on.
	Events record.EventRecorder
	Log    *zap.Logger
}

// Home is the consumer's side of all pairs: what they share. Safe for concurrent use.
type Home struct {
	cfg   HomeConfig
	queue *lanes

	namespaces *informer.Cache[*corev1.Namespace]
	loops      map[kind]objectLoop // never changed
	events     *eventLoop
	policies   *typedLoop[*networkingv1.NetworkPolicy]
	pods       *homePods // of the real nodes
	volumes    *volumes
	budget     *byteBudget // of the objects that go to peers, by namespace

	needed      chan struct{} // closed by need
	need        func()        // starts the watches that only a cluster with peers or open namespaces needs
	outsideSeen atomic.Bool   // Outside has given an answer

	mu    sync.RWMutex // guards pairs
	pairs map[string]*Pair
}

// NewHome returns a Home without pairs. Nothing happens before Run.
func NewHome(cfg HomeConfig) *Home {
	h := &Home{cfg: cfg, pairs: map[string]*Pair{}, needed: make(chan struct{}), budget: newSendBudget()}
	h.need = sync.OnceFunc(func() { close(h.needed) })
	h.queue = newLanes("twins", h.work)
	core := cfg.Client.CoreV1()
	h.namespaces = informer.New(informer.Options[*corev1.Namespace]{
		Name: "namespaces", ListWatch: informer.ListWatch(cfg.Client, core.Namespaces(), nil),
		Trim: trimNamespace, Changed: h.namespaceChanged,
	})
	h.pods, h.policies = newHomePods(h), newObjectLoop(h, h.networkPolicies())
	h.volumes = newVolumes(h)
	h.loops = map[kind]objectLoop{
		kindConfigMap: newObjectLoop(h, configMaps()), kindSecret: newObjectLoop(h, secrets()),
		kindService: newObjectLoop(h, h.services()), kindEndpointSlice: newObjectLoop(h, endpointSlices()),
		kindIngress:       newObjectLoop(h, ingresses()),
		kindNetworkPolicy: h.policies,
		kindClaim:         h.volumes.claims,
		kindBudget:        newObjectLoop(h, (&budgets{home: h, lower: map[key]time.Time{}}).kind()),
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

// Run watches and works until ctx ends; it returns when all its goroutines have.
func (h *Home) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { h.namespaces.Run(ctx) })
	wg.Go(func() { h.pods.run(ctx) })
	wg.Go(func() { h.volumes.pvs.Run(ctx) })
	for k, l := range h.loops {
		wg.Go(func() {
			// Volumes of class spillway are provisioned without a peer too.
			if k == kindClaim || await(ctx, h.needed, h.namespaces.Synced()) {
				l.run(ctx)
			}
		})
	}
	wg.Go(func() { h.events.run(ctx) })
	h.queue.run(ctx)
	wg.Wait()
}

// await reports whether all channels were closed before ctx ended.
func await(ctx context.Context, all ...<-chan struct{}) bool {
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
	h.need()
	h.queue.open(cfg.Node)
	p := newPair(h, cfg)
	h.pairs[cfg.Node] = p
	return p
}

// Detach forgets the pair of a virtual node, after its Run has returned.
func (h *Home) Detach(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.pairs[node]; p != nil {
		for _, pod := range p.local.List() {
			h.events.forget(pod.UID)
			h.budget.release(localPodKey(pod))
		}
		p.closeSpaces(nil)
	}
	delete(h.pairs, node)
	h.queue.close(node)
}

func (h *Home) pair(node string) *Pair {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.pairs[node]
}

func (h *Home) eachPair(do func(*Pair)) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, p := range h.pairs {
		do(p)
	}
}

// synced says whether the caches of this side are complete.
func (h *Home) synced() bool {
	for _, l := range h.loops {
		if !l.synced() {
			return false
		}
	}
	return h.baseSynced()
}

// syncedChannels are closed when the caches of this side are complete.
func (h *Home) syncedChannels() []<-chan struct{} {
	all := []<-chan struct{}{h.namespaces.Synced(), h.volumes.pvs.Synced()}
	for _, l := range h.loops {
		all = append(all, l.syncedChannel())
	}
	return all
}

// baseSynced says whether the caches are complete that run in every cluster.
func (h *Home) baseSynced() bool {
	return h.namespaces.HasSynced() && h.volumes.claims.synced() && h.volumes.pvs.HasSynced() && h.cfg.Rules.Synced()
}

func (h *Home) namespaceChanged(before, now *corev1.Namespace) {
	if before != nil && now != nil && maps.Equal(before.Labels, now.Labels) && maps.Equal(before.Annotations, now.Annotations) {
		return
	}
	h.namespaceNamed(anyPolicy)
	h.noteOpen()
	name := cmp.Or(now, before).Name
	h.eachPair(func(p *Pair) {
		p.enqueueNamespace(name)
		p.noteWanted()
	})
}

func (h *Home) allowed(ns *corev1.Namespace) bool {
	return h.cfg.Rules.Namespace(ns).Refusal == ""
}

// opens says whether pods of a namespace may leave, or those of peers may use its Services.
func (h *Home) opens(ns *corev1.Namespace) bool {
	rules := h.cfg.Rules.Namespace(ns)
	return rules.Refusal == "" || rules.Serves
}

// work takes one key and does one step. It returns false when the queue is shut down.
func (h *Home) work(ctx context.Context, queue workQueue) bool {
	k, quit := queue.Get()
	if quit {
		return false
	}
	defer queue.Done(k)
	sync := h.volumes.sync // of no node
	if k.node != "" {
		p := h.pair(k.node)
		if p == nil {
			queue.Forget(k)
			return true
		}
		sync = p.sync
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
