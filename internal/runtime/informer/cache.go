// Package informer provides typed caches of API objects with change notifications.
//
// It is a thin layer over client-go's Reflector: the store is an indexed map, and each change is passed to one function
// that usually queues a key. Compared with a SharedInformer it holds no second copy in a DeltaFIFO, needs one goroutine
// instead of three, and reconnects within two seconds after an outage (the informer factory does not expose the
// Reflector's backoff, kubernetes#136943).
//
//	pods := informer.New(informer.Options[*corev1.Pod]{
//		Name: "pods", ListWatch: lw, Changed: func(old, new *corev1.Pod) { queue.Add(key(old, new)) },
//	})
//	go pods.Run(ctx)
//	<-pods.Synced()
package informer

import (
	"context"
	"fmt"
	"math"
	"reflect"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/cache"
)

// Object is a pointer to an API type, for example *corev1.Pod.
type Object interface {
	comparable
	metav1.Object
	runtime.Object
}

// Options configures a Cache.
type Options[T Object] struct {
	// Name is used in log lines, for example "twins in shop-1f2e".
	Name string
	// ListWatch is the source of the objects. Wrap fakes with cache.ToListWatcherWithWatchListSemantics.
	ListWatch cache.ListerWatcher
	// Trim drops unused fields in place before an object is stored. It may be called twice for an object. The default
	// is DropManagedFields.
	Trim func(T)
	// PageSize, if not 0, paginates lists. Each page is trimmed before the next is read.
	PageSize int64
	// Indexers are optional.
	Indexers cache.Indexers
	// Changed is called after each change with the old and the new object. The old one is nil for an add, and the new
	// one for a delete. Calls are ordered and never concurrent. Changed must not block or modify the objects.
	Changed func(before, now T)
}

// Cache holds the objects of one watch. The objects that it returns are shared and must not be modified. Safe for
// concurrent use.
type Cache[T Object] struct {
	opts    Options[T]
	indexer *indexer[T]
	synced  chan struct{}
	writeMu sync.Mutex // held during a change and its call of Changed
}

// New returns a Cache that is empty until Run.
func New[T Object](opts Options[T]) *Cache[T] {
	if opts.Trim == nil {
		opts.Trim = DropManagedFields[T]
	}
	return &Cache[T]{
		opts:    opts,
		indexer: newIndexer[T](opts.Indexers),
		synced:  make(chan struct{}),
	}
}

// DropManagedFields clears metadata.managedFields, which take about half of an object's memory.
func DropManagedFields[T Object](o T) { o.SetManagedFields(nil) }

// Run lists and watches until ctx is done. It logs API errors and retries forever. Call it once.
func (c *Cache[T]) Run(ctx context.Context) {
	var example T
	example = reflect.New(reflect.TypeOf(example).Elem()).Interface().(T)
	lw := c.opts.ListWatch
	if c.opts.PageSize > 0 {
		lw = paged(lw, c.opts.PageSize, c.opts.Trim)
	}

	cache.NewReflectorWithOptions(lw, example, (*store[T])(c), cache.ReflectorOptions{
		Name:    c.opts.Name,
		Clock:   cancellableClock{ctx: ctx},
		Backoff: &wait.Backoff{Duration: 100 * time.Millisecond, Cap: 2 * time.Second, Steps: 20, Factor: 2, Jitter: 0.5},
	}).RunWithContext(ctx)
}

// Synced is closed once the first complete list is stored and has been handed to Changed.
func (c *Cache[T]) Synced() <-chan struct{} { return c.synced }

// HasSynced reports whether Synced is closed.
func (c *Cache[T]) HasSynced() bool {
	select {
	case <-c.synced:
		return true
	default:
		return false
	}
}

// Get returns the object, or false. The namespace is empty for cluster-scoped objects.
func (c *Cache[T]) Get(namespace, name string) (T, bool) {
	return c.indexer.get(cache.NewObjectName(namespace, name))
}

// List returns all objects in unspecified order.
func (c *Cache[T]) List() []T { return c.indexer.list() }

// Index returns the objects with the given value in the named index. It panics if there is no such index.
func (c *Cache[T]) Index(indexer, value string) []T {
	return c.indexer.byIndex(indexer, value, math.MaxInt)
}

// IndexValues returns the values that objects have in the named index, in unspecified order.
func (c *Cache[T]) IndexValues(indexer string) []string { return c.indexer.indexValues(indexer) }

// Any reports whether an object that Index would return matches. It reads only a few objects if many match. match is
// called without a lock, and may be called more than once for an object.
func (c *Cache[T]) Any(indexer, value string, match func(T) bool) bool {
	for limit := 8; ; limit *= 16 {
		objs := c.indexer.byIndex(indexer, value, limit)
		if found := slices.ContainsFunc(objs, match); found || len(objs) < limit {
			return found
		}
	}
}

// Swap trims now and stores it in place of before, which Get has returned. It does nothing if the watch has replaced
// before in the meantime. It must not be called from Trim or Changed.
func (c *Cache[T]) Swap(before, now T) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if stored, _ := c.Get(before.GetNamespace(), before.GetName()); stored == before {
		_ = (*store[T])(c).putLocked(now) // fails only for another type
	}
}

// Len is the number of objects.
func (c *Cache[T]) Len() int { return c.indexer.len() }

// store is the view of a Cache that the Reflector writes to, from one goroutine.
type store[T Object] Cache[T]

var _ cache.TransformingStore = (*store[*metav1.PartialObjectMetadata])(nil)

// Transformer makes the Reflector trim the objects of a streaming list too.
func (s *store[T]) Transformer() cache.TransformFunc {
	return func(obj any) (any, error) {
		if o, ok := obj.(T); ok {
			s.trim(o)
		}
		return obj, nil
	}
}

func (s *store[T]) Add(obj any) error    { return s.put(obj) }
func (s *store[T]) Update(obj any) error { return s.put(obj) }
func (s *store[T]) Resync() error        { return nil }

func (s *store[T]) Delete(obj any) error {
	o, ok := obj.(T)
	if !ok {
		return fmt.Errorf("delete from cache %s: unexpected %T", s.opts.Name, obj)
	}
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	var none T
	s.indexer.set(cache.MetaObjectToName(o), none)
	s.changed(o, none)
	return nil
}

// Replace stores a complete list and calls Changed only for the differences.
func (s *store[T]) Replace(objs []any, _ string) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()

	c := (*Cache[T])(s)
	now := make([]T, 0, len(objs))
	for _, obj := range objs {
		o, ok := obj.(T)
		if !ok {
			return fmt.Errorf("list into cache %s: unexpected %T", s.opts.Name, obj)
		}
		s.trim(o)
		now = append(now, o)
	}

	before := s.indexer.replace(now)
	var none T
	for _, o := range now {
		key := cache.MetaObjectToName(o)
		if old, ok := before[key]; !ok {
			s.changed(none, o)
		} else if old.GetResourceVersion() != o.GetResourceVersion() {
			s.changed(old, o)
		}
		delete(before, key)
	}

	for _, old := range before {
		s.changed(old, none)
	}

	if !c.HasSynced() {
		close(s.synced)
	}
	return nil
}

func (s *store[T]) put(obj any) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	return s.putLocked(obj)
}

func (s *store[T]) putLocked(obj any) error {
	o, ok := obj.(T)
	if !ok {
		return fmt.Errorf("put into cache %s: unexpected %T", s.opts.Name, obj)
	}
	s.trim(o)
	s.changed(s.indexer.set(cache.MetaObjectToName(o), o), o)
	return nil
}

func (s *store[T]) trim(o T) {
	s.opts.Trim(o)
}

func (s *store[T]) changed(before, now T) {
	if s.opts.Changed != nil {
		s.opts.Changed(before, now)
	}
}
