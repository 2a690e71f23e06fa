package reflector

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// objectLoop keeps the objects of one kind equal in all tenant namespaces. There is one per kind and Home.
type objectLoop interface {
	// run watches the kind at home until ctx ends.
	run(ctx context.Context)
	// synced says whether that watch is complete.
	synced() bool
	syncedChannel() <-chan struct{}
	// disabled says whether a ConfigMap or Secret is labelled to stay at home.
	disabled(namespace, name string) bool
	// missing says whether an object is at home, and has not reached the peer.
	missing(s *space, name string) bool
	// open returns the copies of the kind in a tenant namespace. They do not run yet.
	open(s *space) objectCopies
	// sync does the one next step for an object.
	sync(ctx context.Context, s *space, k key) (time.Duration, error)
	// names are those of the objects of a local namespace that follow to a peer, whatever its pods refer to.
	names(p *Pair, namespace string) []string
	// named are the Secrets that these objects name.
	named(namespace string) []string
	// naming says whether one of these objects names a Secret.
	naming(namespace, secret string) bool
}

// objectCopies are the objects of one kind in one tenant namespace.
type objectCopies interface {
	Run(ctx context.Context)
	Synced() <-chan struct{}
	Len() int
	// has says whether there is the twin of a local object, and called what its name is.
	has(name string) bool
	called(name string) string
	// names are those of the local objects that have twins.
	names() []string
}

// objectKind says how one kind follows. T is a pointer to its API type; the zero value stands for absent.
type objectKind[T informer.Object] struct {
	kind kind
	// byItself: every object of an offloaded namespace follows. Otherwise those that pods on the virtual node refer to do.
	byItself bool
	// onlyUsed are objects that follow where pods refer to them, and not because all do. May be nil.
	onlyUsed func(T) bool
	// watch reaches the objects of a namespace; of all for the empty name.
	watch func(client kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher
	// atHome narrows the watch at home. May be nil.
	atHome func(*metav1.ListOptions)
	// mark is a label that all twins have beside the origin: where the peer copies labels to objects of its own, these are not
	// twins. May be nil.
	mark   labels.Set
	client func(client kubernetes.Interface, namespace string) objectClient[T]
	// byName: pods find it by its name alone, so that it never has another at the peer.
	byName bool
	// index adds to the indexes at home. May be nil.
	index cache.Indexers
	// noted is told what changes at home, after the queue was. It must not block. May be nil.
	noted func(before, now T)
	// ready says whether what twin rests on beside the object is known. Nil: it rests on nothing that is not.
	ready func(local T) bool
	// twin is what the peer should have; the zero value: nothing.
	twin func(local T, env translate.Env) T
	// equal says that have needs no write to be want; replace, that the API refuses such a write.
	equal, replace func(want, have T) bool
	// keep takes into want what the peer's API server has given have. May be nil.
	keep func(want, have T)
	// carry takes into want what was decided when have was made. May be nil.
	carry func(want, have, local T)
	// wish is what a new twin asks for. May be nil.
	wish *wish[T]
	// hints take a field out of a twin, by its path. The twin means the same without, and goes without where the peer's API server is too old to
	// know the value.
	hints map[string]func(twin T)
	// secrets are the names of the Secrets that go with an object that follows by itself. May be nil.
	secrets func(T) []string
	// trim drops from a copy what nobody reads. managedFields of our own must stay.
	trim func(T)
	// summarize copies into the stub of an object of home what other code reads of it. May be nil.
	summarize func(stub, full T)
	// spare: pods can do without the kind where the peer does not let us see it, as one whose installation is older than the kind
	// does.
	spare bool
	// own are rules of this kind in the place of the loop's. May be nil.
	own *ownRules[T]
}

// wish is what a new twin asks for and the peer's API server may refuse.
type wish[T informer.Object] struct {
	// ask adds it to the twin, and says whether there is anything.
	ask func(twin, local T) bool
	// granted says whether an error is about something else, and otherwise what the user has to know.
	granted func(local T, err error) (granted bool, reason, words string)
	// instead is done where that is nothing, also for others around what was asked for.
	instead func(twin, local T)
	around  func(local T) string
}

// ownRules are those of a kind whose objects do not go because nobody uses them: they hold data.
type ownRules[T informer.Object] struct {
	// indexers of the copy at home.
	indexers cache.Indexers
	// twinIndexers are those of the caches of tenant namespaces.
	twinIndexers cache.Indexers
	// trim drops from an object of home what is not read. These kinds have no stubs.
	trim func(T)
	// changed is told of each change at home, and told of each at the peer.
	changed func(before, now T)
	told    func(s *space, before, now T)
	// follows says whether an object of home belongs to the peer of a pair.
	follows func(p *Pair, local T) bool
	// wanted is what the peer should have; leave: nothing is to be done. An error is shown to the user as a refusal.
	wanted func(s *space, local, have T) (want T, leave bool, err error)
}

// objectClient is the part of a typed client that keeps a reflected object equal.
type objectClient[T any] interface {
	Get(context.Context, string, metav1.GetOptions) (T, error)
	Create(context.Context, T, metav1.CreateOptions) (T, error)
	Update(context.Context, T, metav1.UpdateOptions) (T, error)
	Delete(context.Context, string, metav1.DeleteOptions) error
}

// typedLoop is the objectLoop of every kind.
type typedLoop[T informer.Object] struct {
	objectKind[T]
	home *Home
	here *informer.Cache[T]
}

func newObjectLoop[T informer.Object](h *Home, of objectKind[T]) *typedLoop[T] {
	l := &typedLoop[T]{objectKind: of, home: h}
	indexers := cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}
	maps.Copy(indexers, of.index)
	if of.own != nil {
		maps.Copy(indexers, of.own.indexers)
	}
	if of.secrets != nil {
		indexers[indexSecrets] = l.indexSecrets
	}
	l.here = informer.New(informer.Options[T]{
		Name: string(of.kind) + "s", ListWatch: of.watch(h.cfg.Client, "", of.atHome), Changed: l.changed,
		Indexers: indexers, Trim: l.trimLocal, PageSize: informer.UserPageSize,
	})
	return l
}

func (l *typedLoop[T]) run(ctx context.Context) { l.here.Run(ctx) }

func (l *typedLoop[T]) synced() bool { return l.here.HasSynced() }

func (l *typedLoop[T]) syncedChannel() <-chan struct{} { return l.here.Synced() }

func (l *typedLoop[T]) disabled(namespace, name string) bool {
	o, ok := l.here.Get(namespace, name)
	return ok && l.staysHome(o)
}

// staysHome reports whether an object is a ConfigMap or Secret that is labelled so.
func (l *typedLoop[T]) staysHome(o T) bool {
	return (l.kind == kindConfigMap || l.kind == kindSecret) && residency.Disabled(o)
}

func (l *typedLoop[T]) missing(s *space, name string) bool {
	local, ok := l.here.Get(s.local, name)
	if !ok {
		return false
	}
	return !s.copies[l.kind].has(name) || isStub(local)
}

// changed tells every pair that an object follows to.
func (l *typedLoop[T]) changed(before, now T) {
	var none T
	o := cmp.Or(now, before)
	if now == none {
		l.home.budget.release(l.localKey(o))
	}
	relabelled := (before != none && l.staysHome(before)) != (now != none && l.staysHome(now))
	loaded := before != none && isStub(before) && (now == none || !isStub(now))
	secrets := l.secretsOf(before, now)
	l.home.eachPair(func(p *Pair) {
		if relabelled || loaded {
			p.enqueueUsers(key{p.cfg.Node, l.kind, o.GetNamespace(), o.GetName()}, relabelled)
		}
		if !l.follows(p, o) {
			return
		}
		k := key{p.cfg.Node, l.kind, o.GetNamespace(), o.GetName()}
		p.changes.noted(k, atHome)
		l.home.queue.Add(k)
		for _, name := range secrets {
			l.home.queue.Add(key{p.cfg.Node, kindSecret, o.GetNamespace(), name})
		}
	})
	if l.noted != nil {
		l.noted(before, now)
	}
	if l.own != nil {
		l.own.changed(before, now)
	}
}

// follows reports whether a pair has to reconcile an object: its peer has a copy, or is to get one.
func (l *typedLoop[T]) follows(p *Pair, o T) bool {
	if l.own != nil {
		return l.own.follows(p, o)
	}
	s := p.space(o.GetNamespace())
	return s != nil && (s.copies[l.kind].has(o.GetName()) || l.decide(p, o) == residency.Sync)
}

// decide says what to do about an object at the peer of a pair.
func (l *typedLoop[T]) decide(p *Pair, o T) residency.Action {
	s := p.space(o.GetNamespace())
	return p.decide(o.GetNamespace(), o.GetName(), residency.Object{
		Kind: residency.Kind(l.kind), Present: s != nil && s.copies[l.kind].has(o.GetName()),
		Disabled: l.staysHome(o), OnlyIfWanted: l.onlyUsed != nil && l.onlyUsed(o),
	})
}

func (l *typedLoop[T]) names(p *Pair, namespace string) []string {
	if !l.byItself && l.own == nil && !p.grant(namespace).All[string(l.kind)] {
		return nil
	}
	var names []string
	for _, o := range l.here.Index(cache.NamespaceIndex, namespace) {
		names = append(names, o.GetName())
	}
	return names
}

// indexSecrets is the index of the objects at home by namespace/name of the Secrets that they name.
const indexSecrets = "secrets"

func (l *typedLoop[T]) indexSecrets(obj any) ([]string, error) {
	o := obj.(T)
	names := l.secrets(o)
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = o.GetNamespace() + "/" + name
	}
	return keys, nil
}

// secretsOf are the Secrets that any of the objects names, those that are absent left out.
func (l *typedLoop[T]) secretsOf(objects ...T) []string {
	var none T
	var names []string
	for _, o := range objects {
		if o != none && l.secrets != nil {
			names = append(names, l.secrets(o)...)
		}
	}
	return names
}

func (l *typedLoop[T]) named(namespace string) []string {
	if l.secrets == nil {
		return nil
	}
	return l.secretsOf(l.here.Index(cache.NamespaceIndex, namespace)...)
}

func (l *typedLoop[T]) naming(namespace, secret string) bool {
	return l.secrets != nil && len(l.here.Index(indexSecrets, namespace+"/"+secret)) > 0
}

// typedCopies are the objectCopies of every kind.
type typedCopies[T informer.Object] struct {
	*informer.Cache[T]
	namespace string
}

func (c *typedCopies[T]) has(name string) bool {
	_, ok := c.of(name)
	return ok
}

// of finds the twin of a local object, whatever it is called at the peer.
func (c *typedCopies[T]) of(name string) (twin T, there bool) {
	if o, ok := c.Get(c.namespace, name); ok && translate.OriginName(o) == name {
		return o, true
	}
	if o, ok := c.Get(c.namespace, translate.OtherName(name)); ok && translate.OriginName(o) == name {
		return o, true
	}
	return twin, false
}

func (c *typedCopies[T]) called(name string) string {
	if twin, ok := c.of(name); ok {
		return twin.GetName()
	}
	return name
}

func (c *typedCopies[T]) names() []string {
	var names []string
	for _, o := range c.List() {
		names = append(names, translate.OriginName(o))
	}
	return names
}

func (l *typedLoop[T]) open(s *space) objectCopies {
	lw := l.watch(s.pair.cfg.Remote, s.remote, s.ours(l.mark))
	if l.spare {
		lw = informer.IfAllowed(lw)
	}
	var indexers cache.Indexers
	if l.own != nil {
		indexers = maps.Clone(l.own.twinIndexers)
	}
	return &typedCopies[T]{namespace: s.remote, Cache: watchedCopies(s, l.kind, informer.Options[T]{
		Name: string(l.kind) + "s in " + s.remote, Trim: l.trim,
		ListWatch: lw, Indexers: indexers,
		Changed: func(before, now T) {
			s.objectChanged(l.kind, cmp.Or(now, before))
			if l.own != nil {
				l.own.told(s, before, now)
			}
		},
	})}
}

func (l *typedLoop[T]) sync(ctx context.Context, s *space, k key) (time.Duration, error) {
	o := objectPair[T]{objectKind: l.objectKind}
	local, ok := l.here.Get(k.namespace, k.name)
	have, copied := s.copies[l.kind].(*typedCopies[T]).of(k.name)
	o.have = have
	if l.own != nil {
		o.local = local
		o.want, o.leave, o.err = l.own.wanted(s, local, o.have)
		return doObject(ctx, s, k, o)
	}
	action := residency.Remove
	if ok {
		action = l.decide(s.pair, local)
	}
	if action != residency.Sync {
		if o.leave = action == residency.Retain; !o.leave {
			l.home.budget.release(k)
		}
		if ok && (o.leave || !copied) {
			l.unload(local)
		}
		return doObject(ctx, s, k, o)
	}
	if !l.reserve(k, local) {
		if why := s.tooLarge(k); s.pair.hinder(k, why) {
			l.home.cfg.Events.Event(local, corev1.EventTypeWarning, why.reason, why.words)
		}
		return retryRefused, nil
	}
	if isStub(local) {
		return reloadAfter, l.load(ctx, local)
	}
	if l.ready != nil && !l.ready(local) {
		return time.Second / 10, nil
	}
	o.local, o.want = local, l.twin(local, s.env())
	return doObject(ctx, s, k, o)
}

// missingReference names an object the pod refers to that exists at home and has not reached the peer; empty when
// there is none. One that is missing at home too does not count: the twin's kubelet then shows the usual reason.
func (p *Pair) missingReference(s *space, local *corev1.Pod) (missing string) {
	eachReference(local, func(k kind, name string) {
		if p.home.loops[k].missing(s, name) {
			missing = fmt.Sprintf("%s %s", k, name)
		}
	})
	return missing
}

// hasKey is translate.Env.HasKey for the pods of a local namespace.
func (h *Home) hasKey(namespace string) func(secret bool, name, key string) bool {
	return func(secret bool, name, key string) bool {
		if secret {
			o, ok := h.loops[kindSecret].(*typedLoop[*corev1.Secret]).here.Get(namespace, name)
			return ok && o.Data[key] != nil
		}
		o, ok := h.loops[kindConfigMap].(*typedLoop[*corev1.ConfigMap]).here.Get(namespace, name)
		if !ok {
			return false
		}
		_, has := o.Data[key]
		return has
	}
}

// eachReference calls do for everything that a pod refers to.
func eachReference(pod *corev1.Pod, do func(k kind, name string)) {
	configMaps, secrets := translate.References(&pod.Spec)
	for _, name := range configMaps {
		do(kindConfigMap, name)
	}
	for _, name := range secrets {
		do(kindSecret, name)
	}
	for _, name := range translate.Claims(&pod.Spec) {
		do(kindClaim, name)
	}
}
