package copier

import (
	"cmp"
	"maps"

	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Copies implements core.CopyCache for one kind.
type Copies[T informer.Object] struct {
	*core.RemoteCache[T]
	namespace string
}

// Has implements core.CopyCache.
func (c *Copies[T]) Has(name string) bool {
	_, ok := c.copyOf(name)
	return ok
}

// copyOf returns the copy of a local object, under its own name or the fallback name.
func (c *Copies[T]) copyOf(name string) (twin T, found bool) {
	if o, ok := c.Get(c.namespace, name); ok && translate.OriginName(o) == name {
		return o, true
	}
	if o, ok := c.Get(c.namespace, translate.FallbackName(name)); ok && translate.OriginName(o) == name {
		return o, true
	}
	return twin, false
}

// RemoteName implements core.CopyCache.
func (c *Copies[T]) RemoteName(name string) string {
	if twin, ok := c.copyOf(name); ok {
		return twin.GetName()
	}
	return name
}

// LocalNames implements core.CopyCache.
func (c *Copies[T]) LocalNames() []string {
	var names []string
	for _, o := range c.List() {
		names = append(names, translate.OriginName(o))
	}
	return names
}

// NewCopyCache implements core.Copier.
func (c *Copier[T]) NewCopyCache(ns *core.RemoteNamespace) core.CopyCache {
	options := func() informer.Options[T] { return c.copyCacheOptions(ns) }
	return &Copies[T]{namespace: ns.Remote, RemoteCache: core.AddCache(ns, c.Kind, c.Optional, options)}
}

func (c *Copier[T]) copyCacheOptions(ns *core.RemoteNamespace) informer.Options[T] {
	var indexers cache.Indexers
	if c.Overrides != nil {
		indexers = maps.Clone(c.Overrides.CopyIndexers)
	}

	return informer.Options[T]{
		Name: string(c.Kind) + "s in " + ns.Remote, Trim: c.TrimCopy,
		ListWatch: c.ListWatch(ns.Pair.Config.Remote, ns.Remote, ns.OriginSelector(c.CopyLabels)), Indexers: indexers,
		Changed: func(before, after T) {
			ns.OnCopyChange(c.Kind, cmp.Or(after, before))
			if c.Overrides != nil {
				c.Overrides.OnCopyChange(ns, before, after)
			}
		},
	}
}

// CopiesIn returns the cache of the copies in a tenant namespace.
func (c *Copier[T]) CopiesIn(ns *core.RemoteNamespace) *Copies[T] {
	return ns.Copies[c.Kind].(*Copies[T])
}
