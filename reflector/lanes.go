package reflector

import (
	"context"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/metrics"
)

const (
	// nodeWorkers is the number of workers per virtual node. A worker mostly waits for an API server: with a round trip
	// of 200 ms, 64 of them still start 300 pods per second.
	nodeWorkers = 64
	// homeWorkers is the number of workers for keys without a node.
	homeWorkers = 16
)

type workQueue = workqueue.TypedRateLimitingInterface[key]

// perNodeQueues has one work queue with its own workers for each virtual node, and one for keys without a node, so that
// a peer whose API server hangs delays no other. Keys of unknown nodes are dropped. It is safe for concurrent use.
type perNodeQueues struct {
	processNext func(context.Context, workQueue) bool // processes one key; returns false after shutdown
	metrics     metrics.SharedQueue
	wg          sync.WaitGroup

	mu     sync.RWMutex
	ctx    context.Context      // guarded by mu; nil before run
	queues map[string]nodeQueue // guarded by mu; by node
}

type nodeQueue struct {
	workQueue
	closeMetrics func()
}

func newPerNodeQueues(name string, processNext func(context.Context, workQueue) bool) *perNodeQueues {
	l := &perNodeQueues{processNext: processNext, queues: map[string]nodeQueue{}, metrics: metrics.SharedQueue{Name: name}}
	l.addNode("")
	return l
}

// run runs the workers of all queues until ctx is canceled, and returns when they have stopped.
func (l *perNodeQueues) run(ctx context.Context) {
	l.mu.Lock()
	l.ctx = ctx
	for node, q := range l.queues {
		l.startLocked(node, q)
	}
	l.mu.Unlock()
	<-ctx.Done()
	l.mu.Lock()
	for _, q := range l.queues {
		q.ShutDown()
	}
	l.mu.Unlock()
	l.wg.Wait()
}

// startLocked starts the workers of a queue. l.ctx must be set.
func (l *perNodeQueues) startLocked(node string, q workQueue) {
	n := nodeWorkers
	if node == "" {
		n = homeWorkers
	}
	ctx := l.ctx
	for range n {
		l.wg.Go(func() {
			for l.processNext(ctx, q) {
			}
		})
	}
}

// addNode creates the queue of a node.
func (l *perNodeQueues) addNode(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	provider, done := l.metrics.Open()
	q := nodeQueue{newQueueWithMetrics(l.metrics.Name, provider), done}
	l.queues[node] = q
	if l.ctx != nil && l.ctx.Err() == nil {
		l.startLocked(node, q)
	}
}

// removeNode shuts down the queue of a node and drops its keys.
func (l *perNodeQueues) removeNode(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q, ok := l.queues[node]; ok {
		q.ShutDown()
		q.closeMetrics()
		delete(l.queues, node)
	}
}

// withQueue calls do with the queue of a key, if there is one.
func (l *perNodeQueues) withQueue(k key, do func(workQueue)) {
	l.mu.RLock()
	q, ok := l.queues[k.node]
	l.mu.RUnlock()
	if ok {
		do(q)
	}
}

func (l *perNodeQueues) Add(k key) { l.withQueue(k, func(q workQueue) { q.Add(k) }) }

func (l *perNodeQueues) AddAfter(k key, d time.Duration) {
	l.withQueue(k, func(q workQueue) { q.AddAfter(k, d) })
}

func (l *perNodeQueues) Forget(k key) { l.withQueue(k, func(q workQueue) { q.Forget(k) }) }

func (l *perNodeQueues) NumRequeues(k key) (n int) {
	l.withQueue(k, func(q workQueue) { n = q.NumRequeues(k) })
	return n
}
