// Package fairqueue provides work queues that serve namespaces round-robin, so that a thousand changes in one namespace
// do not delay a single change in another. Keys of one namespace keep their order.
//
//	queue := fairqueue.NewNamespaced("exports", 50*time.Millisecond, 30*time.Second)
package fairqueue

import (
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

// New returns a rate-limited fair queue. name labels its metrics, and namespace returns the namespace of a key.
func New[K comparable](name string, provider workqueue.MetricsProvider, rateLimiter workqueue.TypedRateLimiter[K],
	namespace func(K) string) workqueue.TypedRateLimitingInterface[K] {
	queue := workqueue.NewTypedWithConfig(workqueue.TypedQueueConfig[K]{
		Name: name, MetricsProvider: provider, Queue: &roundRobin[K]{namespace: namespace, byNamespace: map[string][]K{}},
	})
	delaying := workqueue.NewTypedDelayingQueueWithConfig(workqueue.TypedDelayingQueueConfig[K]{Name: name,
		MetricsProvider: provider, Queue: queue})
	return workqueue.NewTypedRateLimitingQueueWithConfig(rateLimiter, workqueue.TypedRateLimitingQueueConfig[K]{DelayingQueue: delaying})
}

// NewNamespaced returns a fair queue of object names with exponential backoff per key.
func NewNamespaced(name string, baseDelay, maxDelay time.Duration) workqueue.TypedRateLimitingInterface[types.NamespacedName] {
	return New(name, metrics.Queues{}, workqueue.NewTypedItemExponentialFailureRateLimiter[types.NamespacedName](baseDelay, maxDelay),
		func(key types.NamespacedName) string { return key.Namespace })
}

// roundRobin implements workqueue.Queue. The work queue does the locking and deduplicates keys.
type roundRobin[K comparable] struct {
	namespace   func(K) string
	byNamespace map[string][]K // no slice is empty
	order       []string       // the namespaces of byNamespace, next first
	size        int
}

func (q *roundRobin[K]) Touch(K) {}

func (q *roundRobin[K]) Len() int { return q.size }

func (q *roundRobin[K]) Push(key K) {
	namespace := q.namespace(key)
	if len(q.byNamespace[namespace]) == 0 {
		q.order = append(q.order, namespace)
	}
	q.byNamespace[namespace] = append(q.byNamespace[namespace], key)
	q.size++
}

func (q *roundRobin[K]) Pop() K {
	namespace := q.order[0]
	keys := q.byNamespace[namespace]
	q.order = q.order[1:]
	if len(keys) > 1 {
		q.byNamespace[namespace] = keys[1:]
		q.order = append(q.order, namespace)
	} else {
		delete(q.byNamespace, namespace)
	}

	q.size--
	return keys[0]
}
