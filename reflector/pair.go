package reflector

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// statusDebounce is how long an intermediate status of a twin is delayed, so that the next one can be merged into the
// same write. Ready and terminal statuses are written at once.
const statusDebounce = 75 * time.Millisecond

// PairConfig configures the pair of a virtual node and its peer.
type PairConfig struct {
	// Node is the name of the virtual node.
	Node string
	// Peer is the name of the peer, and the value of v1alpha1.LabelPeer on the virtual node. Volumes belong to a peer,
	// not to one of its virtual nodes.
	Peer string
	// Remote is a client for the peer's API server, with permissions in the tenant namespaces only. It must have no
	// rate limit.
	Remote kubernetes.Interface
	// WantedChanged is called when Wanted may have changed. It must not block. May be nil.
	WantedChanged func()
}

// Pair keeps the twins behind one virtual node equal with the local pods bound to it. Safe for concurrent use.
type Pair struct {
	home *Home
	cfg  PairConfig
	pods *informer.Cache[*corev1.Pod]

	metrics      *pairMetrics
	changes      *changeTracker
	traces       *startupTraces
	displaced    displacedPods
	rejected     rejectedTemplates
	expectations *expectations
	quota        quotaWaiters

	state atomic.Pointer[State] // what is known of the peer

	budget         *byteBudget // of what the watches of the peer hold
	suspended      atomic.Bool // it was exceeded, and the watches are stopped
	inactive       atomic.Bool // the peer runs no pod of home, and may run none
	inventory      atomic.Pointer[residency.Inventory]
	inventoryStale chan struct{} // has a value when the inventory may be out of date

	mu           sync.RWMutex
	ctx          context.Context             // guarded by mu; that of Run, nil before it
	startedAt    time.Time                   // guarded by mu; of Run
	namespaces   map[string]*remoteNamespace // guarded by mu; by local namespace
	deletedTwins map[types.UID]string        // guarded by mu; local UIDs whose twin was seen deleted, until the local pod is gone
	syncErrors   map[key]syncError           // guarded by mu; objects that do not follow, and why
	wg           sync.WaitGroup              // the caches of spaces
}

func newPair(h *Home, cfg PairConfig) *Pair {
	p := &Pair{home: h, cfg: cfg, metrics: newPairMetrics(cfg.Peer), changes: newChangeTracker(), namespaces: map[string]*remoteNamespace{}, deletedTwins: map[types.UID]string{}, syncErrors: map[key]syncError{}, expectations: newExpectations()}
	p.state.Store(&State{})
	p.budget, p.inventoryStale = newPeerBudget(), make(chan struct{}, 1)
	p.markInventoryStale()
	p.traces = newStartupTraces(p)
	p.pods = informer.New(informer.Options[*corev1.Pod]{
		Name: "pods on " + cfg.Node,
		ListWatch: informer.ListWatch(h.cfg.Client, h.cfg.Client.CoreV1().Pods(""), func(o *metav1.ListOptions) {
			o.FieldSelector, o.LabelSelector = fields.OneTermEqualSelector("spec.nodeName", cfg.Node).String(), "!"+v1alpha1.LabelGuard
		}),
		Indexers: cache.Indexers{
			cache.NamespaceIndex:  cache.MetaNamespaceIndexFunc,
			indexStubs:            stubIndex,
			string(kindConfigMap): skipIdle(referenceIndex(func(configMaps, _ []string) []string { return configMaps })),
			string(kindSecret):    skipIdle(referenceIndex(func(_, secrets []string) []string { return secrets })),
			string(kindToken):     skipIdle(tokenIndex),
			string(kindPVC):       skipIdle(pvcIndex),
		},
		Trim: p.trimPod, Changed: p.onPodChange, PageSize: informer.UserPageSize,
	})
	return p
}

// referenceIndex indexes pods by namespace/name of the ConfigMaps or Secrets that they reference.
func referenceIndex(pick func(configMaps, secrets []string) []string) cache.IndexFunc {
	return func(obj any) ([]string, error) {
		pod := obj.(*corev1.Pod)
		names := pick(translate.References(&pod.Spec))
		keys := make([]string, len(names))
		for i, name := range names {
			keys[i] = pod.Namespace + "/" + name
		}
		return keys, nil
	}
}

// pvcIndex indexes pods by namespace/name of the PVCs that they mount.
func pvcIndex(obj any) ([]string, error) {
	pod := obj.(*corev1.Pod)
	keys := translate.Claims(&pod.Spec)
	for i := range keys {
		keys[i] = pod.Namespace + "/" + keys[i]
	}
	return keys, nil
}

// Run watches the local pods, and the peer's tenant namespaces as Set names them, until ctx ends. It returns
// when all its goroutines have. Call it once.
func (p *Pair) Run(ctx context.Context) {
	p.mu.Lock()
	p.ctx, p.startedAt = ctx, time.Now()
	for _, s := range p.namespaces {
		p.startLocked(s)
	}
	p.mu.Unlock()

	p.wg.Go(func() { p.runInventory(ctx) })
	p.wg.Go(func() {
		if waitForAll(ctx, append(p.home.syncedChannels(), p.pods.Synced())...) {
			p.notifyWantedChanged()
		}
	})
	p.pods.Run(ctx)

	p.mu.Lock()
	p.ctx = nil
	for _, s := range p.namespaces {
		s.stop()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// startLocked starts the caches of a tenant namespace. p.ctx must be set.
func (p *Pair) startLocked(s *remoteNamespace) {
	ctx, cancel := context.WithCancel(p.ctx)
	s.stop = cancel
	p.wg.Go(func() { s.twins.Run(ctx) })
	synced := []<-chan struct{}{s.twins.Synced()}
	for _, copies := range s.copies {
		p.wg.Go(func() { copies.Run(ctx) })
		synced = append(synced, copies.Synced())
	}
	p.wg.Go(func() { s.watchWarnings(ctx) }) // nothing waits for it
	p.wg.Go(func() { s.watchNormalEvents(ctx) })
	p.wg.Go(func() { s.watchPVCEvents(ctx) })
	for _, pod := range p.pods.Index(cache.NamespaceIndex, s.local) {
		s.normal.onPodChange(nil, pod)
	}
	p.wg.Go(func() {
		if !waitForAll(ctx, synced...) {
			return
		}
		s.synced.Store(true)
		p.enqueueNamespace(s.local)
		p.notifyWantedChanged() // an empty tenant namespace may no longer be needed
	})
}

// RemoteNamespace returns the tenant namespace of a local namespace, or false if it has none.
func (p *Pair) RemoteNamespace(local string) (remote string, ok bool) {
	if s := p.namespace(local); s != nil {
		return s.remote, true
	}
	return "", false
}

// Absent reports whether a pod has no twin. A pod of the same name at the peer then belongs to an earlier pod or is
// foreign. It returns false until the twins have synced.
func (p *Pair) Absent(pod *corev1.Pod) bool {
	s := p.namespace(pod.Namespace)
	if s == nil || !s.twins.HasSynced() {
		return Idle(pod) // an idle pod never has a twin
	}
	twin, ok := s.twins.Get(s.remote, pod.Name)
	return !ok || originUID(twin) != pod.UID
}

// Twins returns the number of twins in the tenant namespaces that have synced.
func (p *Pair) Twins() int {
	n := 0
	for _, s := range p.syncedNamespaces() {
		n += s.twins.Len()
	}
	return n
}

func (p *Pair) notifyWantedChanged() {
	if p.cfg.WantedChanged != nil {
		p.cfg.WantedChanged()
	}
}

func (p *Pair) namespace(namespace string) *remoteNamespace {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.namespaces[namespace]
}

func (p *Pair) syncedNamespaces() []*remoteNamespace {
	p.mu.RLock()
	defer p.mu.RUnlock()
	var out []*remoteNamespace
	for _, s := range p.namespaces {
		if s.synced.Load() {
			out = append(out, s)
		}
	}
	return out
}

// referencingPods returns the pods on the virtual node that reference an object. It returns nil for kinds that pods do
// not reference, such as Services.
func (p *Pair) referencingPods(k kind, namespace, name string) []*corev1.Pod {
	switch k {
	case kindToken:
		if pod := p.tokenOwner(namespace, name); pod != nil {
			return []*corev1.Pod{pod}
		}
		return nil
	case kindConfigMap, kindSecret, kindPVC:
	default:
		return nil
	}
	return p.pods.Index(string(k), namespace+"/"+name)
}

func (p *Pair) podKey(namespace, name string) key {
	return key{p.cfg.Node, kindPod, namespace, name}
}

// enqueueNamespace enqueues every pod of a local namespace, and everything in its tenant namespace.
func (p *Pair) enqueueNamespace(namespace string) {
	for _, pod := range p.pods.Index(cache.NamespaceIndex, namespace) {
		p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
		p.enqueueReferences(pod)
	}
	if s := p.namespace(namespace); s != nil {
		s.enqueueAll()
	}
}

func (p *Pair) onPodChange(before, now *corev1.Pod) {
	pod := cmp.Or(now, before)
	if before != nil && (now == nil || before.UID != now.UID) {
		p.forget(before)
		p.enqueueReferences(before)
	}
	if now == nil {
		p.home.budget.release(localPodKey(before))
	}
	if before == nil {
		p.enqueueReferences(now)
		p.traces.begin(now)
	} else if now != nil && (isStub(before) || !maps.Equal(before.Labels, now.Labels) || len(before.Spec.EphemeralContainers) != len(now.Spec.EphemeralContainers)) {
		p.enqueueReferences(now) // a different policy may select the pod now
	}
	if s := p.namespace(pod.Namespace); s != nil {
		s.normal.onPodChange(before, now)
	}
	k := p.podKey(pod.Namespace, pod.Name)
	p.changes.recordChange(k, sideHome)
	p.home.queue.Add(k)
	if now == nil || isReportedRunning(before) && !isReportedRunning(now) {
		p.notifyWantedChanged()
	}
}

// enqueueReferencingPods enqueues the pods that reference an object and, if references is set, everything else that
// they reference.
func (p *Pair) enqueueReferencingPods(k key, references bool) {
	p.markInventoryStale()
	for _, pod := range p.referencingPods(k.kind, k.namespace, k.name) {
		p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
		if references {
			p.enqueueReferences(pod)
		}
	}
}

func (p *Pair) enqueueReferences(pod *corev1.Pod) {
	if Idle(pod) {
		return
	}
	forEachReference(pod, func(k kind, name string) { p.home.queue.Add(key{p.cfg.Node, k, pod.Namespace, name}) })
	for _, name := range translate.EphemeralClaims(pod) {
		p.home.queue.Add(key{p.cfg.Node, kindPVC, pod.Namespace, name}) // other pods may mount it while this one exists
	}
	if translate.AsksForHome(&pod.Spec) {
		p.home.queue.Add(key{p.cfg.Node, kindToken, pod.Namespace, translate.TokenSecretName(pod.UID)})
	}
}
