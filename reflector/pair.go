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

// holdStatus is how long an intermediate status of a twin is held, so that the next one can be merged into the same
// write. Final ones (Ready, ended) are written at once.
const holdStatus = 75 * time.Millisecond

// PairConfig says which virtual node stands for which peer.
type PairConfig struct {
	// Node is the name of the virtual node.
	Node string
	// Peer is the name of the peer, the value of v1alpha1.LabelPeer on the virtual node. Volumes stay at a peer, whichever of
	// its nodes a pod is on.
	Peer string
	// Remote reaches the peer's API server with rights inside the tenant namespaces only. It must have no rate limit.
	Remote kubernetes.Interface
	// WantedChanged is called when Wanted may have changed. It must not block. May be nil.
	WantedChanged func()
}

// Pair keeps the twins behind one virtual node equal with the local pods bound to it. Safe for concurrent use.
type Pair struct {
	home  *Home
	cfg   PairConfig
	local *informer.Cache[*corev1.Pod]

	measures  *measures
	changes   *changes
	ways      *ways
	away      away
	unwelcome unwelcome
	wrote     *wrote
	room      room

	state atomic.Pointer[State] // what is known of the peer

	budget    *byteBudget // of what the watches of the peer hold
	suspended atomic.Bool // it was exceeded, and the watches are stopped
	inactive  atomic.Bool // the peer runs no pod of home, and may run none
	inventory atomic.Pointer[residency.Inventory]
	uncounted chan struct{} // has a value when the inventory may be out of date

	mu       sync.RWMutex
	ctx      context.Context      // guarded by mu; that of Run, nil before it
	began    time.Time            // guarded by mu; of Run
	spaces   map[string]*space    // guarded by mu; by local namespace
	gone     map[types.UID]string // guarded by mu; local UIDs whose twin was seen deleted, until the local pod is gone
	hindered map[key]hindrance    // guarded by mu; objects that do not follow, and why
	wg       sync.WaitGroup       // the caches of spaces
}

func newPair(h *Home, cfg PairConfig) *Pair {
	p := &Pair{home: h, cfg: cfg, measures: newMeasures(cfg.Peer), changes: newChanges(), spaces: map[string]*space{}, gone: map[types.UID]string{}, hindered: map[key]hindrance{}, wrote: newWrote()}
	p.state.Store(&State{})
	p.budget, p.uncounted = newPeerBudget(), make(chan struct{}, 1)
	p.recount()
	p.ways = newWays(p)
	p.local = informer.New(informer.Options[*corev1.Pod]{
		Name: "pods on " + cfg.Node,
		ListWatch: informer.ListWatch(h.cfg.Client, h.cfg.Client.CoreV1().Pods(""), func(o *metav1.ListOptions) {
			o.FieldSelector, o.LabelSelector = fields.OneTermEqualSelector("spec.nodeName", cfg.Node).String(), "!"+v1alpha1.LabelGuard
		}),
		Indexers: cache.Indexers{
			cache.NamespaceIndex:  cache.MetaNamespaceIndexFunc,
			indexStubs:            stubIndex,
			string(kindConfigMap): ofBusy(referenceIndex(func(configMaps, _ []string) []string { return configMaps })),
			string(kindSecret):    ofBusy(referenceIndex(func(_, secrets []string) []string { return secrets })),
			string(kindToken):     ofBusy(tokenIndex),
			string(kindClaim):     ofBusy(claimIndex),
		},
		Trim: p.trimPod, Changed: p.localChanged, PageSize: informer.UserPageSize,
	})
	return p
}

// referenceIndex files pods under namespace/name of the ConfigMaps or Secrets they refer to.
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

// claimIndex files pods under namespace/name of the claims they mount.
func claimIndex(obj any) ([]string, error) {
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
	p.ctx, p.began = ctx, time.Now()
	for _, s := range p.spaces {
		p.start(s)
	}
	p.mu.Unlock()

	p.wg.Go(func() { p.runInventory(ctx) })
	p.wg.Go(func() {
		if await(ctx, append(p.home.syncedChannels(), p.local.Synced())...) {
			p.noteWanted()
		}
	})
	p.local.Run(ctx)

	p.mu.Lock()
	p.ctx = nil
	for _, s := range p.spaces {
		s.stop()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// start runs the caches of a space. mu is held and ctx is set.
func (p *Pair) start(s *space) {
	ctx, cancel := context.WithCancel(p.ctx)
	s.stop = cancel
	p.wg.Go(func() { s.twins.Run(ctx) })
	synced := []<-chan struct{}{s.twins.Synced()}
	for _, copies := range s.copies {
		p.wg.Go(func() { copies.Run(ctx) })
		synced = append(synced, copies.Synced())
	}
	p.wg.Go(func() { s.watchEvents(ctx) }) // nothing waits for it
	p.wg.Go(func() { s.watchNormalEvents(ctx) })
	p.wg.Go(func() { s.watchPVCEvents(ctx) })
	for _, pod := range p.local.Index(cache.NamespaceIndex, s.local) {
		s.normal.ask(nil, pod)
	}
	p.wg.Go(func() {
		if !await(ctx, synced...) {
			return
		}
		s.ready.Store(true)
		p.enqueueNamespace(s.local)
		p.noteWanted() // without twins it may be given back
	})
}

// RemoteNamespace is the tenant namespace of a local one, where the twins of its pods are; false while there is none.
func (p *Pair) RemoteNamespace(local string) (remote string, ok bool) {
	if s := p.space(local); s != nil {
		return s.remote, true
	}
	return "", false
}

// Absent says that a pod has no twin at the peer: a pod of its name there is that of an earlier one, or somebody else's. False while
// the peer's pods are not known.
func (p *Pair) Absent(pod *corev1.Pod) bool {
	s := p.space(pod.Namespace)
	if s == nil || !s.twins.HasSynced() {
		return Idle(pod) // has none, whatever is known
	}
	twin, ok := s.twins.Get(s.remote, pod.Name)
	return !ok || originUID(twin) != pod.UID
}

// Twins is how many twins there are at the peer, as far as its tenant namespaces are known and synced.
func (p *Pair) Twins() int {
	n := 0
	for _, s := range p.readySpaces() {
		n += s.twins.Len()
	}
	return n
}

func (p *Pair) noteWanted() {
	if p.cfg.WantedChanged != nil {
		p.cfg.WantedChanged()
	}
}

func (p *Pair) space(namespace string) *space {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.spaces[namespace]
}

func (p *Pair) readySpaces() []*space {
	p.mu.RLock()
	defer p.mu.RUnlock()
	var out []*space
	for _, s := range p.spaces {
		if s.ready.Load() {
			out = append(out, s)
		}
	}
	return out
}

// users are the local pods on the node that refer to an object. Nothing says which pods use a Service.
func (p *Pair) users(k kind, namespace, name string) []*corev1.Pod {
	switch k {
	case kindToken:
		if pod := p.tokenUser(namespace, name); pod != nil {
			return []*corev1.Pod{pod}
		}
		return nil
	case kindConfigMap, kindSecret, kindClaim:
	default:
		return nil
	}
	return p.local.Index(string(k), namespace+"/"+name)
}

func (p *Pair) podKey(namespace, name string) key {
	return key{p.cfg.Node, kindPod, namespace, name}
}

// enqueueNamespace looks again at every pod of a local namespace and at everything in its tenant namespace.
func (p *Pair) enqueueNamespace(namespace string) {
	for _, pod := range p.local.Index(cache.NamespaceIndex, namespace) {
		p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
		p.enqueueReferences(pod)
	}
	if s := p.space(namespace); s != nil {
		s.enqueueAll()
	}
}

func (p *Pair) localChanged(before, now *corev1.Pod) {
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
		p.ways.begin(now)
	} else if now != nil && (isStub(before) || !maps.Equal(before.Labels, now.Labels) || len(before.Spec.EphemeralContainers) != len(now.Spec.EphemeralContainers)) {
		p.enqueueReferences(now) // another policy may govern it
	}
	if s := p.space(pod.Namespace); s != nil {
		s.normal.ask(before, now)
	}
	k := p.podKey(pod.Namespace, pod.Name)
	p.changes.noted(k, atHome)
	p.home.queue.Add(k)
	if now == nil || reportedRunning(before) && !reportedRunning(now) {
		p.noteWanted()
	}
}

// enqueueUsers looks again at the pods that refer to an object, and with references also at what else they refer to.
func (p *Pair) enqueueUsers(k key, references bool) {
	p.recount()
	for _, pod := range p.users(k.kind, k.namespace, k.name) {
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
	eachReference(pod, func(k kind, name string) { p.home.queue.Add(key{p.cfg.Node, k, pod.Namespace, name}) })
	for _, name := range translate.EphemeralClaims(pod) {
		p.home.queue.Add(key{p.cfg.Node, kindClaim, pod.Namespace, name}) // other pods may mount it while this one exists
	}
	if translate.AsksForHome(&pod.Spec) {
		p.home.queue.Add(key{p.cfg.Node, kindToken, pod.Namespace, translate.TokenSecretName(pod.UID)})
	}
}
