package objects

import (
	"context"
	"sync"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// lazyCache is a cache that grows with the whole cluster, so its watch starts only when a NetworkPolicy needs it.
type lazyCache[T informer.Object] struct {
	*informer.Cache[T]
	once      sync.Once
	requested chan struct{}
}

func newLazyCache[T informer.Object](options informer.Options[T]) *lazyCache[T] {
	return &lazyCache[T]{Cache: informer.New(options), requested: make(chan struct{})}
}

// request starts the watch. It is idempotent.
func (c *lazyCache[T]) request() { c.once.Do(func() { close(c.requested) }) }

func (c *lazyCache[T]) run(ctx context.Context) {
	select {
	case <-c.requested:
		c.Run(ctx)
	case <-ctx.Done():
	}
}
