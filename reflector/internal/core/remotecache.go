package core

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// listTimeout is the default request timeout of an API server.
const listTimeout = time.Minute

// RemoteCache caches one kind in a tenant namespace. It has a watch only while the kind is in use there, and is empty
// otherwise; see RemoteNamespace.Watch. The objects that it returns must not be modified. It is safe for concurrent
// use.
type RemoteCache[T informer.Object] struct {
	ns      *RemoteNamespace
	kind    Kind
	options func() informer.Options[T]
	current atomic.Pointer[informer.Cache[T]] // nil without a watch
}

// AddCache adds the cache of a kind to a tenant namespace that is being constructed. options is called for each list
// and each watch. An optional kind counts as empty while the peer's RBAC forbids listing it.
func AddCache[T informer.Object](ns *RemoteNamespace, k Kind, optional bool, options func() informer.Options[T]) *RemoteCache[T] {
	c := &RemoteCache[T]{ns: ns, kind: k, options: options}
	ns.kinds[k] = &kindState{source: c, optional: optional}
	return c
}

// Get returns an object, or false.
func (c *RemoteCache[T]) Get(namespace, name string) (o T, found bool) {
	if current := c.current.Load(); current != nil {
		return current.Get(namespace, name)
	}
	return o, false
}

// List returns all objects in unspecified order.
func (c *RemoteCache[T]) List() []T {
	if current := c.current.Load(); current != nil {
		return current.List()
	}
	return nil
}

// Index returns the objects with the given value in the named index.
func (c *RemoteCache[T]) Index(indexer, value string) []T {
	if current := c.current.Load(); current != nil {
		return current.Index(indexer, value)
	}
	return nil
}

// Len returns the number of objects.
func (c *RemoteCache[T]) Len() int {
	if current := c.current.Load(); current != nil {
		return current.Len()
	}
	return 0
}

// HasSynced reports whether a list has found no object, or a watch has delivered all.
func (c *RemoteCache[T]) HasSynced() bool {
	c.ns.mu.Lock()
	defer c.ns.mu.Unlock()
	return c.ns.kinds[c.kind].known
}

func (c *RemoteCache[T]) newWatch(optional bool) watchCache {
	o := c.options()
	if optional {
		o.ListWatch = informer.IfAllowed(o.ListWatch)
	}
	current := NewRemoteCache(c.ns, c.kind, o)
	c.current.Store(current)
	return current
}

func (c *RemoteCache[T]) dropWatch() { c.current.Store(nil) }

func (c *RemoteCache[T]) isEmptyAtPeer(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	o := c.options()
	list, err := cache.ToListerWatcherWithContext(o.ListWatch).ListWithContext(ctx, metav1.ListOptions{Limit: 1})
	if err != nil {
		return false, fmt.Errorf("list %s: %w", o.Name, err)
	}

	page, err := meta.ListAccessor(list)
	if err != nil {
		return false, fmt.Errorf("list %s: %w", o.Name, err)
	}
	return meta.LenList(list) == 0 && page.GetContinue() == "", nil
}
