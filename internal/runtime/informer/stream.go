package informer

import (
	"context"
	"reflect"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/cache"
)

// maxStreamBackoff is longer than the backoff of a Cache, because no caller waits for a stream to sync.
const maxStreamBackoff = time.Minute

// Stream calls handle for every existing, added and updated object, without caching them. After a broken watch it may
// repeat all objects. handle owns its argument, is called from one goroutine and must not block. Stream logs API errors
// and retries until ctx is done.
func Stream[T Object](ctx context.Context, name string, lw cache.ListerWatcher, handle func(T)) {
	var example T
	example = reflect.New(reflect.TypeOf(example).Elem()).Interface().(T)
	cache.NewReflectorWithOptions(lw, example, sink[T](handle), cache.ReflectorOptions{
		Name:    name,
		Clock:   cancellableClock{ctx: ctx},
		Backoff: &wait.Backoff{Duration: 500 * time.Millisecond, Cap: maxStreamBackoff, Steps: 20, Factor: 2, Jitter: 0.5},
	}).RunWithContext(ctx)
}

// sink is a store that keeps nothing.
type sink[T Object] func(T)

func (s sink[T]) Add(obj any) error    { return s.Replace([]any{obj}, "") }
func (s sink[T]) Update(obj any) error { return s.Replace([]any{obj}, "") }
func (s sink[T]) Delete(any) error     { return nil }
func (s sink[T]) Resync() error        { return nil }

func (s sink[T]) Replace(objs []any, _ string) error {
	for _, obj := range objs {
		if o, ok := obj.(T); ok {
			s(o)
		}
	}
	return nil
}
