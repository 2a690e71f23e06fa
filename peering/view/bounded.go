package view

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// Limits of one boundedCache, in estimated bytes of trimmed objects.
const (
	maxCacheBytes     = 24 << 20
	maxNamespaceBytes = 8 << 20
	// reservedBytes is what a namespace may use even if the cache is full, so that large namespaces do not starve small
	// ones.
	reservedBytes = 32 << 10
	// relistInterval is how often a cache that has refused an object lists again, in case the object fits by then.
	relistInterval = 10 * time.Minute
)

// budget accounts for the memory of objects by namespace. The zero value is empty.
type budget struct {
	sizes      map[types.NamespacedName]int
	namespaces map[string]int
	total      int
}

// set replaces the size of an object and reports whether the object fits. One that does not fit, or has size 0, is no
// longer counted.
func (b *budget) set(key types.NamespacedName, size int) bool {
	if b.sizes == nil {
		b.sizes = map[types.NamespacedName]int{}
		b.namespaces = map[string]int{}
	}

	before := b.sizes[key]
	used := b.namespaces[key.Namespace] - before
	b.total -= before
	delete(b.sizes, key)

	fits := size <= before || used+size <= reservedBytes || (used+size <= maxNamespaceBytes && b.total+size <= maxCacheBytes)
	if fits && size > 0 {
		b.sizes[key] = size
		b.total = b.total + size
		used = used + size
	}

	b.namespaces[key.Namespace] = used
	if used == 0 {
		delete(b.namespaces, key.Namespace)
	}
	return fits
}

// boundedCache holds objects that tenants, peers or namespace users can create in any number. Unlike an informer.Cache,
// it drops objects that the agent does not need, and refuses objects beyond a budget. It is safe for concurrent use.
type boundedCache[T informer.Object] struct {
	name    string
	log     *zap.Logger
	lw      cache.ListerWatcher
	trim    func(T) int // trims in place and returns the size, or 0 if the object is not needed
	changed func()

	mu      sync.Mutex
	objects map[string]map[string]T // guarded by mu; by namespace and name
	stored  budget                  // guarded by mu; accounts for objects
	listing budget                  // guarded by mu; accounts for the streaming list that the Reflector is collecting
	refused map[string]bool         // guarded by mu; namespaces with an object that did not fit since the last list began
	synced  bool                    // guarded by mu
}

var _ cache.TransformingStore = (*boundedCache[*corev1.Pod])(nil)

func newBoundedCache[T informer.Object](cfg Config, name string, lw cache.ListerWatcher, trim func(T) int) *boundedCache[T] {
	return &boundedCache[T]{
		name: name, log: cmp.Or(cfg.Log, zap.NewNop()), lw: lw, trim: trim, changed: cfg.Changed,
		objects: map[string]map[string]T{}, refused: map[string]bool{},
	}
}

// run lists and watches until ctx is done.
func (c *boundedCache[T]) run(ctx context.Context) {
	for ctx.Err() == nil {
		watchCtx, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			cache.NewReflectorWithOptions(c.lw, c.empty(), c, cache.ReflectorOptions{
				Name: c.name, Backoff: &wait.Backoff{Duration: 100 * time.Millisecond, Cap: 2 * time.Second, Steps: 20,
					Factor: 2, Jitter: 0.5},
			}).RunWithContext(watchCtx)
		})

		// fails only when ctx is done
		_ = wait.PollUntilContextCancel(ctx, relistInterval, false, func(context.Context) (bool, error) { return c.takeRefused(), nil })
		stop()
		wg.Wait()
	}
}

func (c *boundedCache[T]) empty() T {
	return reflect.New(reflect.TypeFor[T]().Elem()).Interface().(T)
}

// takeRefused reports whether an object was refused since the last call.
func (c *boundedCache[T]) takeRefused() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	refused := len(c.refused) > 0
	clear(c.refused)
	return refused
}

func (c *boundedCache[T]) hasSynced() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.synced
}

func (c *boundedCache[T]) list() []T {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []T
	for _, objects := range c.objects {
		out = slices.AppendSeq(out, maps.Values(objects))
	}
	return out
}

func (c *boundedCache[T]) inNamespace(namespace string) []T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.objects[namespace]))
}

// admit charges an object to a budget and reports whether to keep it. The caller holds mu.
func (c *boundedCache[T]) admit(b *budget, o T, size int) bool {
	namespace := o.GetNamespace()
	fits := b.set(types.NamespacedName{Namespace: namespace, Name: o.GetName()}, size)
	if !fits && !c.refused[namespace] {
		c.refused[namespace] = true
		c.log.Error("objects exceed the agent's memory limit and are ignored: delete those that are not needed",
			zap.String("cache", c.name),
			zap.String("namespace", namespace), zap.String("name", o.GetName()),
			zap.Int("maxNamespaceBytes", maxNamespaceBytes), zap.Int("maxCacheBytes", maxCacheBytes))
	}
	return fits && size > 0
}

// store keeps or removes an object and reports whether the cache changed. The caller holds mu.
func (c *boundedCache[T]) store(o T, size int) bool {
	namespace := o.GetNamespace()
	name := o.GetName()
	before, had := c.objects[namespace][name]
	if !c.admit(&c.stored, o, size) {
		delete(c.objects[namespace], name)
		if len(c.objects[namespace]) == 0 {
			delete(c.objects, namespace)
		}
		return had
	}

	if c.objects[namespace] == nil {
		c.objects[namespace] = map[string]T{}
	}

	c.objects[namespace][name] = o
	return !had || !sameContent(before, o)
}

func (c *boundedCache[T]) apply(o T, size int) error {
	c.mu.Lock()
	changed := c.store(o, size)
	c.mu.Unlock()
	if changed {
		c.changed()
	}
	return nil
}

// The Reflector calls the methods below from one goroutine, and only with objects of type T.

func (c *boundedCache[T]) Add(obj any) error    { return c.Update(obj) }
func (c *boundedCache[T]) Update(obj any) error { return c.apply(obj.(T), c.trim(obj.(T))) }
func (c *boundedCache[T]) Delete(obj any) error { return c.apply(obj.(T), 0) }
func (c *boundedCache[T]) Resync() error        { return nil }

func (c *boundedCache[T]) Replace(objs []any, _ string) error {
	c.mu.Lock()
	c.objects = map[string]map[string]T{}
	c.stored = budget{}
	c.listing = budget{}
	c.synced = true

	for _, obj := range objs {
		c.store(obj.(T), c.trim(obj.(T)))
	}
	c.mu.Unlock()

	c.changed()
	return nil
}

// Transformer applies the budget while the Reflector collects a streaming list. Only the name remains of an object that
// is not kept.
func (c *boundedCache[T]) Transformer() cache.TransformFunc {
	return func(obj any) (any, error) {
		o := obj.(T)
		size := c.trim(o)
		c.mu.Lock()
		defer c.mu.Unlock()

		if c.admit(&c.listing, o, size) {
			return o, nil
		}

		stub := c.empty()
		stub.SetNamespace(o.GetNamespace())
		stub.SetName(o.GetName())
		return stub, nil
	}
}
