package core

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/runtime/fairqueue"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

const (
	// nodeWorkers is the number of workers per virtual node. A worker mostly waits for an API server: with a round trip
	// of 200 ms, 64 of them still start 300 pods per second.
	nodeWorkers = 64
	// homeWorkers is the number of workers for keys without a node.
	homeWorkers = 16
)

// WorkQueue is a rate-limited queue of keys.
type WorkQueue = workqueue.TypedRateLimitingInterface[Key]

// PerNodeQueues has one work queue with its own workers for each virtual node, and one for keys without a node, so that
// a peer whose API server hangs delays no other. Keys of unknown nodes are dropped. It is safe for concurrent use.
type PerNodeQueues struct {
	processNext func(context.Context, WorkQueue) bool // processes one key; returns false after shutdown
	metrics     metrics.SharedQueue
	wg          sync.WaitGroup

	mu     sync.RWMutex
	ctx    context.Context      // guarded by mu; nil before Run
	queues map[string]nodeQueue // guarded by mu; by node
}

type nodeQueue struct {
	WorkQueue
	closeMetrics func()
}

func newPerNodeQueues(name string, processNext func(context.Context, WorkQueue) bool) *PerNodeQueues {
	qs := &PerNodeQueues{processNext: processNext, queues: map[string]nodeQueue{}, metrics: metrics.SharedQueue{Name: name}}
	qs.addNode("")
	return qs
}

// run runs the workers of all queues until ctx is canceled, and returns when they have stopped.
func (qs *PerNodeQueues) run(ctx context.Context) {
	qs.mu.Lock()
	qs.ctx = ctx
	for node, q := range qs.queues {
		qs.startLocked(node, q)
	}
	qs.mu.Unlock()

	<-ctx.Done()
	qs.mu.Lock()
	for _, q := range qs.queues {
		q.ShutDown()
	}
	qs.mu.Unlock()
	qs.wg.Wait()
}

// startLocked starts the workers of a queue. The context must be set.
func (qs *PerNodeQueues) startLocked(node string, q WorkQueue) {
	n := nodeWorkers
	if node == "" {
		n = homeWorkers
	}

	ctx := qs.ctx
	for range n {
		qs.wg.Go(func() {
			for qs.processNext(ctx, q) {
			}
		})
	}
}

// addNode creates the queue of a node.
func (qs *PerNodeQueues) addNode(node string) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	provider, done := qs.metrics.Open()
	q := nodeQueue{newQueueWithMetrics(qs.metrics.Name, provider), done}
	qs.queues[node] = q
	if qs.ctx != nil && qs.ctx.Err() == nil {
		qs.startLocked(node, q)
	}
}

// removeNode shuts down the queue of a node and drops its keys.
func (qs *PerNodeQueues) removeNode(node string) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if q, ok := qs.queues[node]; ok {
		q.ShutDown()
		q.closeMetrics()
		delete(qs.queues, node)
	}
}

// withQueue calls do with the queue of a key, if there is one.
func (qs *PerNodeQueues) withQueue(k Key, do func(WorkQueue)) {
	qs.mu.RLock()
	q, ok := qs.queues[k.Node]
	qs.mu.RUnlock()
	if ok {
		do(q)
	}
}

// Add enqueues a key.
func (qs *PerNodeQueues) Add(k Key) { qs.withQueue(k, func(q WorkQueue) { q.Add(k) }) }

// AddAfter enqueues a key after a delay.
func (qs *PerNodeQueues) AddAfter(k Key, d time.Duration) {
	qs.withQueue(k, func(q WorkQueue) { q.AddAfter(k, d) })
}

// Forget resets the backoff of a key.
func (qs *PerNodeQueues) Forget(k Key) { qs.withQueue(k, func(q WorkQueue) { q.Forget(k) }) }

// NumRequeues returns how often a key has been retried.
func (qs *PerNodeQueues) NumRequeues(k Key) (n int) {
	qs.withQueue(k, func(q WorkQueue) { n = q.NumRequeues(k) })
	return n
}

const (
	minBackoff = 5 * time.Millisecond
	maxBackoff = 30 * time.Second
)

// backoff is exponential per key, with jitter, so that keys that failed together are not retried together.
type backoff struct {
	workqueue.TypedRateLimiter[Key]
}

// NewQueue returns a work queue that is fair between namespaces and reports metrics under name.
func NewQueue(name string) WorkQueue { return newQueueWithMetrics(name, metrics.Queues{}) }

func newQueueWithMetrics(name string, provider workqueue.MetricsProvider) WorkQueue {
	return fairqueue.New(name, provider, newBackoff(), func(k Key) string { return k.Namespace })
}

func newBackoff() backoff {
	return backoff{workqueue.NewTypedItemExponentialFailureRateLimiter[Key](minBackoff, maxBackoff)}
}

func (b backoff) When(k Key) time.Duration {
	d := b.TypedRateLimiter.When(k)
	return min(d+rand.N(d/2+1), maxBackoff)
}

// Earliest returns the shorter of two requeue delays, where 0 means never.
func Earliest(a, b time.Duration) time.Duration {
	if a == 0 || (b > 0 && b < a) {
		return b
	}
	return a
}
