// Package fairqueue makes work queues in which namespaces take turns: one with a thousand changes does not hold up the single change of another.
// Within a namespace, keys keep their order. It does not know what a key stands for.
//
//	queue := fairqueue.OfNames("exports", 50*time.Millisecond, 30*time.Second)
package fairqueue

import (
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/metrics"
)

// New returns a queue that is measured under its name.
func New[K comparable](name string, by workqueue.MetricsProvider, again workqueue.TypedRateLimiter[K], namespace func(K) string) workqueue.TypedRateLimitingInterface[K] {
	now := workqueue.NewTypedWithConfig(workqueue.TypedQueueConfig[K]{
		Name: name, MetricsProvider: by, Queue: &lines[K]{namespace: namespace, of: map[string][]K{}},
	})
	later := workqueue.NewTypedDelayingQueueWithConfig(workqueue.TypedDelayingQueueConfig[K]{Name: name, MetricsProvider: by, Queue: now})
	return workqueue.NewTypedRateLimitingQueueWithConfig(again, workqueue.TypedRateLimitingQueueConfig[K]{DelayingQueue: later})
}

// OfNames returns a queue for names of objects. One that has failed comes again after a pause that doubles from first to longest.
func OfNames(name string, first, longest time.Duration) workqueue.TypedRateLimitingInterface[types.NamespacedName] {
	return New(name, metrics.Queues{}, workqueue.NewTypedItemExponentialFailureRateLimiter[types.NamespacedName](first, longest),
		func(key types.NamespacedName) string { return key.Namespace })
}

// lines has the keys that wait. The work queue locks it, and adds no key twice.
type lines[K comparable] struct {
	namespace func(K) string
	of        map[string][]K // by namespace; none is empty
	order     []string       // these namespaces, as their turns come
	keys      int
}

func (l *lines[K]) Touch(K) {}

func (l *lines[K]) Len() int { return l.keys }

func (l *lines[K]) Push(key K) {
	namespace := l.namespace(key)
	if len(l.of[namespace]) == 0 {
		l.order = append(l.order, namespace)
	}
	l.of[namespace] = append(l.of[namespace], key)
	l.keys++
}

func (l *lines[K]) Pop() K {
	namespace := l.order[0]
	line := l.of[namespace]
	l.order = l.order[1:]
	if len(line) > 1 {
		l.of[namespace], l.order = line[1:], append(l.order, namespace)
	} else {
		delete(l.of, namespace)
	}
	l.keys--
	return line[0]
}
