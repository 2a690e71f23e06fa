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

// objectCopier copies the objects of one kind to all tenant namespaces. A Home has one per kind.
type objectCopier interface {
	// Run watches the kind at home until ctx is canceled.
	Run(ctx context.Context)
	// HasSynced reports whether the caches at home have synced.
	HasSynced() bool
	syncedChannel() <-chan struct{}
	// IsDisabled reports whether a ConfigMap or Secret is labeled to stay at home.
	IsDisabled(namespace, name string) bool
	// IsMissing reports whether an object exists at home and has not reached the peer yet.
	IsMissing(s *remoteNamespace, name string) bool
	// NewCopyCache returns a cache, not yet running, of the copies in a tenant namespace.
	NewCopyCache(s *remoteNamespace) copyCache
	// Reconcile performs the next step for an object.
	Reconcile(ctx context.Context, s *remoteNamespace, k key) (time.Duration, error)
	// names are those of the objects of a local namespace that follow to a peer, whatever its pods refer to.
	names(p *Pair, namespace string) []string
	// named are the Secrets that these objects name.
	named(namespace string) []string
	// ReferencesSecret reports whether an object of the kind references a Secret.
	ReferencesSecret(namespace, secret string) bool
}

// copyCache caches the copies of one kind in one tenant namespace.
type copyCache interface {
	Run(ctx context.Context)
	Synced() <-chan struct{}
	Len() int
	// Has reports whether a local object has a copy. RemoteName returns the name of that copy, or name if there is
	// none.
	Has(name string) bool
	RemoteName(name string) string
	// LocalNames returns the names of the local objects that have copies.
	LocalNames() []string
}

// kindConfig describes how one kind is copied. T is a pointer to its API type, and nil means absent.
type kindConfig[T informer.Object] struct {
	kind kind
	// copyAll copies every object of an offloaded namespace, and not only those that pods on the virtual node
	// reference.
	copyAll bool
	// onlyIfReferenced selects objects that are copied only if a pod references them, even if a policy copies all of
	// the kind. Optional.
	onlyIfReferenced func(T) bool
	// listWatch lists and watches a namespace, or all namespaces for "".
	listWatch func(client kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher
	// tweakLocalList narrows the watch at home. Optional.
	tweakLocalList func(*metav1.ListOptions)
	// copyLabels are labels that all copies have in addition to the origin label. They exclude objects to which a
	// controller of the peer has propagated the origin label. Optional.
	copyLabels labels.Set
	client     func(client kubernetes.Interface, namespace string) objectClient[T]
	// fixedName forbids the fallback name, because pods find the object by its name.
	fixedName bool
	// indexers are added to the cache at home. Optional.
	indexers cache.Indexers
	// onChange is called for each change at home, after the object was enqueued. It must not block. Optional.
	onChange func(before, now T)
	// isReady reports whether the other inputs of translate have synced. Optional.
	isReady func(local T) bool
	// translate returns the desired copy, or nil for none.
	translate func(local T, env translate.Env) T
	// equal reports whether have needs no update. needsRecreate reports whether the update would change an immutable
	// field.
	equal, needsRecreate func(want, have T) bool
	// keepAssigned copies into want the values that the peer's API server has assigned to have. Optional.
	keepAssigned func(want, have T)
	// carryOver copies into want what was decided when have was created. Optional.
	carryOver func(want, have, local T)
	// preference is a value that a new copy requests. Optional.
	preference *preference[T]
	// optionalFields maps a field path to a function that clears the field. The field is cleared if the peer's API
	// server is too old to support its value, so it must not change the meaning of the object.
	optionalFields map[string]func(twin T)
	// secretNames returns the Secrets that are copied along with an object of a copyAll kind. Optional.
	secretNames func(T) []string
	// trimCopy drops unused fields from a cached copy. It must keep Spillway's own managedFields.
	trimCopy func(T)
	// summarize copies into a stub the fields that other code reads. Optional.
	summarize func(stub, full T)
	// optional lets pods start even if the peer's RBAC forbids watching the kind, as that of an older provider may.
	optional bool
	// overrides replace the default rules. Optional.
	overrides *overrides[T]
}

// preference is a value that a new copy requests and that the peer's API server may reject.
type preference[T informer.Object] struct {
	// apply adds the value to the copy, and reports whether there is one.
	apply func(twin, local T) bool
	// checkError reports whether an error is unrelated to the value. Otherwise it may return an Event for the user.
	checkError func(local T, err error) (unrelated bool, reason, message string)
	// fallback adapts the copy after a rejection without an Event. All objects with the same scope then skip the
	// request for a while.
	fallback func(twin, local T)
	scope    func(local T) string
}

// overrides are for kinds whose copies do not depend on references from pods. These kinds have no stubs.
type overrides[T informer.Object] struct {
	// indexers are added to the cache at home.
	indexers cache.Indexers
	// copyIndexers are added to the caches of tenant namespaces.
	copyIndexers cache.Indexers
	// trimLocal drops unused fields from a cached local object.
	trimLocal func(T)
	// onLocalChange is called for each change at home, and onCopyChange for each change at the peer.
	onLocalChange func(before, now T)
	onCopyChange  func(s *remoteNamespace, before, now T)
	// isRelevant reports whether a pair has to reconcile a local object.
	isRelevant func(p *Pair, local T) bool
	// desired returns the desired copy. With skip, nothing is written. An error is reported to the user as a rejection.
	desired func(s *remoteNamespace, local, have T) (want T, leave bool, err error)
}

// objectClient is the subset of a typed client that is needed to write copies.
type objectClient[T any] interface {
	Get(context.Context, string, metav1.GetOptions) (T, error)
	Create(context.Context, T, metav1.CreateOptions) (T, error)
	Update(context.Context, T, metav1.UpdateOptions) (T, error)
	Delete(context.Context, string, metav1.DeleteOptions) error
}

// typedCopier implements core.Copier for one kind.
type typedCopier[T informer.Object] struct {
	kindConfig[T]
	home  *Home
	local *informer.Cache[T]
}

func newCopier[T informer.Object](h *Home, cfg kindConfig[T]) *typedCopier[T] {
	l := &typedCopier[T]{kindConfig: cfg, home: h}
	indexers := cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}
	maps.Copy(indexers, cfg.indexers)
	if cfg.overrides != nil {
		maps.Copy(indexers, cfg.overrides.indexers)
	}
	if cfg.secretNames != nil {
		indexers[indexSecrets] = l.secretIndex
	}
	l.local = informer.New(informer.Options[T]{
		Name: string(cfg.kind) + "s", ListWatch: cfg.listWatch(h.cfg.Client, "", cfg.tweakLocalList), Changed: l.onLocalChange,
		Indexers: indexers, Trim: l.trimLocal, PageSize: informer.UserPageSize,
	})
	return l
}

func (l *typedCopier[T]) Run(ctx context.Context) { l.local.Run(ctx) }

func (l *typedCopier[T]) HasSynced() bool { return l.local.HasSynced() }

func (l *typedCopier[T]) syncedChannel() <-chan struct{} { return l.local.Synced() }

func (l *typedCopier[T]) IsDisabled(namespace, name string) bool {
	o, ok := l.local.Get(namespace, name)
	return ok && l.hasDisabledLabel(o)
}

// hasDisabledLabel reports whether an object is a ConfigMap or Secret that is labeled to stay at home.
func (l *typedCopier[T]) hasDisabledLabel(o T) bool {
	return (l.kind == kindConfigMap || l.kind == kindSecret) && residency.Disabled(o)
}

func (l *typedCopier[T]) IsMissing(s *remoteNamespace, name string) bool {
	local, ok := l.local.Get(s.local, name)
	if !ok {
		return false
	}
	return !s.copies[l.kind].Has(name) || isStub(local)
}

// onLocalChange enqueues an object for every pair that it is relevant to.
func (l *typedCopier[T]) onLocalChange(before, now T) {
	var none T
	o := cmp.Or(now, before)
	if now == none {
		l.home.budget.release(l.localKey(o))
	}
	relabeled := (before != none && l.hasDisabledLabel(before)) != (now != none && l.hasDisabledLabel(now))
	loaded := before != none && isStub(before) && (now == none || !isStub(now))
	secrets := l.secretsOf(before, now)
	l.home.forEachPair(func(p *Pair) {
		if relabeled || loaded {
			p.enqueueReferencingPods(key{p.cfg.Node, l.kind, o.GetNamespace(), o.GetName()}, relabeled)
		}
		if !l.isRelevant(p, o) {
			return
		}
		k := key{p.cfg.Node, l.kind, o.GetNamespace(), o.GetName()}
		p.changes.recordChange(k, sideHome)
		l.home.queue.Add(k)
		for _, name := range secrets {
			l.home.queue.Add(key{p.cfg.Node, kindSecret, o.GetNamespace(), name})
		}
	})
	if l.onChange != nil {
		l.onChange(before, now)
	}
	if l.overrides != nil {
		l.overrides.onLocalChange(before, now)
	}
}

// isRelevant reports whether a pair has to reconcile an object: its peer has a copy, or is to get one.
func (l *typedCopier[T]) isRelevant(p *Pair, o T) bool {
	if l.overrides != nil {
		return l.overrides.isRelevant(p, o)
	}
	s := p.namespace(o.GetNamespace())
	return s != nil && (s.copies[l.kind].Has(o.GetName()) || l.decide(p, o) == residency.Sync)
}

// decide returns what to do about an object at the peer of a pair.
func (l *typedCopier[T]) decide(p *Pair, o T) residency.Action {
	s := p.namespace(o.GetNamespace())
	return p.decide(o.GetNamespace(), o.GetName(), residency.Object{
		Kind: residency.Kind(l.kind), Present: s != nil && s.copies[l.kind].Has(o.GetName()),
		Disabled: l.hasDisabledLabel(o), OnlyIfWanted: l.onlyIfReferenced != nil && l.onlyIfReferenced(o),
	})
}

func (l *typedCopier[T]) names(p *Pair, namespace string) []string {
	if !l.copyAll && l.overrides == nil && !p.grant(namespace).All[string(l.kind)] {
		return nil
	}
	var names []string
	for _, o := range l.local.Index(cache.NamespaceIndex, namespace) {
		names = append(names, o.GetName())
	}
	return names
}

// indexSecrets indexes local objects by namespace/name of the Secrets that they reference.
const indexSecrets = "secrets"

func (l *typedCopier[T]) secretIndex(obj any) ([]string, error) {
	o := obj.(T)
	names := l.secretNames(o)
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = o.GetNamespace() + "/" + name
	}
	return keys, nil
}

// secretsOf returns the Secrets that the objects reference. Nil objects are ignored.
func (l *typedCopier[T]) secretsOf(objects ...T) []string {
	var none T
	var names []string
	for _, o := range objects {
		if o != none && l.secretNames != nil {
			names = append(names, l.secretNames(o)...)
		}
	}
	return names
}

func (l *typedCopier[T]) named(namespace string) []string {
	if l.secretNames == nil {
		return nil
	}
	return l.secretsOf(l.local.Index(cache.NamespaceIndex, namespace)...)
}

func (l *typedCopier[T]) ReferencesSecret(namespace, secret string) bool {
	return l.secretNames != nil && len(l.local.Index(indexSecrets, namespace+"/"+secret)) > 0
}

// typedCopies implements core.CopyCache for one kind.
type typedCopies[T informer.Object] struct {
	*informer.Cache[T]
	namespace string
}

func (c *typedCopies[T]) Has(name string) bool {
	_, ok := c.copyOf(name)
	return ok
}

// copyOf returns the copy of a local object, under its own name or the fallback name.
func (c *typedCopies[T]) copyOf(name string) (twin T, found bool) {
	if o, ok := c.Get(c.namespace, name); ok && translate.OriginName(o) == name {
		return o, true
	}
	if o, ok := c.Get(c.namespace, translate.OtherName(name)); ok && translate.OriginName(o) == name {
		return o, true
	}
	return twin, false
}

func (c *typedCopies[T]) RemoteName(name string) string {
	if twin, ok := c.copyOf(name); ok {
		return twin.GetName()
	}
	return name
}

func (c *typedCopies[T]) LocalNames() []string {
	var names []string
	for _, o := range c.List() {
		names = append(names, translate.OriginName(o))
	}
	return names
}

func (l *typedCopier[T]) NewCopyCache(s *remoteNamespace) copyCache {
	lw := l.listWatch(s.pair.cfg.Remote, s.remote, s.originSelector(l.copyLabels))
	if l.optional {
		lw = informer.IfAllowed(lw)
	}
	var indexers cache.Indexers
	if l.overrides != nil {
		indexers = maps.Clone(l.overrides.copyIndexers)
	}
	return &typedCopies[T]{namespace: s.remote, Cache: newRemoteCache(s, l.kind, informer.Options[T]{
		Name: string(l.kind) + "s in " + s.remote, Trim: l.trimCopy,
		ListWatch: lw, Indexers: indexers,
		Changed: func(before, now T) {
			s.onCopyChange(l.kind, cmp.Or(now, before))
			if l.overrides != nil {
				l.overrides.onCopyChange(s, before, now)
			}
		},
	})}
}

func (l *typedCopier[T]) Reconcile(ctx context.Context, s *remoteNamespace, k key) (time.Duration, error) {
	o := syncInput[T]{kindConfig: l.kindConfig}
	local, ok := l.local.Get(k.namespace, k.name)
	have, copied := s.copies[l.kind].(*typedCopies[T]).copyOf(k.name)
	o.have = have
	if l.overrides != nil {
		o.local = local
		o.want, o.skip, o.err = l.overrides.desired(s, local, o.have)
		return syncObject(ctx, s, k, o)
	}
	action := residency.Remove
	if ok {
		action = l.decide(s.pair, local)
	}
	if action != residency.Sync {
		if o.skip = action == residency.Retain; !o.skip {
			l.home.budget.release(k)
		}
		if ok && (o.skip || !copied) {
			l.unload(local)
		}
		return syncObject(ctx, s, k, o)
	}
	if !l.reserve(k, local) {
		if syncErr := s.budgetError(k); s.pair.setSyncError(k, syncErr) {
			l.home.cfg.Events.Event(local, corev1.EventTypeWarning, syncErr.reason, syncErr.message)
		}
		return rejectedRetryInterval, nil
	}
	if isStub(local) {
		return reloadInterval, l.load(ctx, local)
	}
	if l.isReady != nil && !l.isReady(local) {
		return time.Second / 10, nil
	}
	o.local, o.want = local, l.translate(local, s.env())
	return syncObject(ctx, s, k, o)
}

// missingReference names an object that the pod references, that exists at home, and that has not reached the peer, or
// returns "". An object that is missing at home too does not count: the twin's kubelet then reports the usual error.
func (p *Pair) missingReference(s *remoteNamespace, local *corev1.Pod) (missing string) {
	forEachReference(local, func(k kind, name string) {
		if p.home.copiers[k].IsMissing(s, name) {
			missing = fmt.Sprintf("%s %s", k, name)
		}
	})
	return missing
}

// hasKey implements translate.Env.HasKey for the pods of a local namespace.
func (h *Home) hasKey(namespace string) func(secret bool, name, key string) bool {
	return func(secret bool, name, key string) bool {
		if secret {
			o, ok := h.copiers[kindSecret].(*typedCopier[*corev1.Secret]).local.Get(namespace, name)
			return ok && o.Data[key] != nil
		}
		o, ok := h.copiers[kindConfigMap].(*typedCopier[*corev1.ConfigMap]).local.Get(namespace, name)
		if !ok {
			return false
		}
		_, has := o.Data[key]
		return has
	}
}

// forEachReference calls do for each ConfigMap, Secret and PVC that a pod references.
func forEachReference(pod *corev1.Pod, do func(k kind, name string)) {
	configMaps, secrets := translate.References(&pod.Spec)
	for _, name := range configMaps {
		do(kindConfigMap, name)
	}
	for _, name := range secrets {
		do(kindSecret, name)
	}
	for _, name := range translate.Claims(&pod.Spec) {
		do(kindPVC, name)
	}
}
