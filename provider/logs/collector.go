package logs

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector"
)

// Config configures a Collector.
type Config struct {
	// Client is a client for the home cluster. Create it with Client, or blocked streams use a lot of memory.
	Client kubernetes.Interface
	// Nodes is a label selector for the nodes whose pods' logs are collected.
	Nodes string
	// Store receives the lines.
	Store *Store
	// Namespace holds the checkpoint ConfigMap.
	Namespace string
	Log       *zap.Logger
}

// Collector reads the logs of all containers on virtual nodes, and sends them to a log store. Call Run only once.
type Collector struct {
	cfg         Config
	chunks      chan *chunk // unbuffered, so that readers take turns in FIFO order
	checkpoints *checkpointStore
	running     sync.WaitGroup

	mu      sync.Mutex
	nodes   map[string]*watchedNode                // guarded by mu; by node name
	readers map[string]map[string]*containerReader // guarded by mu; by pod UID and container name
}

// watchedNode is a virtual node whose pods are watched.
type watchedNode struct {
	name      string
	openSlots chan struct{}       // semaphore for log requests that await their response
	stop      func()              // stops the watch
	pods      sets.Set[types.UID] // guarded by Collector.mu
	deleted   bool                // guarded by Collector.mu; the Node no longer exists
}

// New returns a Collector. Call Run to start it.
func New(cfg Config) *Collector {
	return &Collector{
		cfg: cfg, chunks: make(chan *chunk), checkpoints: newCheckpointStore(cfg),
		nodes: map[string]*watchedNode{}, readers: map[string]map[string]*containerReader{},
	}
}

// Run collects logs until ctx is done. It then flushes the current batch and saves the checkpoints.
func (c *Collector) Run(ctx context.Context) error {
	if err := c.checkpoints.load(ctx); err != nil {
		return err
	}

	readCtx, stop := context.WithCancel(ctx)
	defer stop()

	c.running.Go(func() { c.checkpoints.run(readCtx) })
	nodes := informer.New(informer.Options[*corev1.Node]{
		Name: "virtual nodes",
		ListWatch: informer.ListWatch(c.cfg.Client, c.cfg.Client.CoreV1().Nodes(),
			func(o *metav1.ListOptions) { o.LabelSelector = c.cfg.Nodes }),
		Changed: func(oldObj, newObj *corev1.Node) { c.nodeChanged(readCtx, oldObj, newObj) },
	})

	c.running.Go(func() { nodes.Run(readCtx) })
	(&sender{chunks: c.chunks, store: c.cfg.Store, checkpoints: c.checkpoints, log: c.cfg.Log}).run(ctx)
	c.running.Wait()
	saveCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	return c.checkpoints.save(saveCtx)
}

// shutdownTimeout bounds the final flush and, separately, the final save of the checkpoints.
const shutdownTimeout = 5 * time.Second

// nodeChanged starts the watch of a new node's pods, and records that a Node is deleted.
func (c *Collector) nodeChanged(ctx context.Context, oldObj, newObj *corev1.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name := cmp.Or(newObj, oldObj).Name
	n := c.nodes[name]
	if n == nil {
		n = c.watchPods(ctx, name)
		c.nodes[name] = n
	}
	n.deleted = newObj == nil
	c.stopIfUnusedLocked(n)
}

// watchPods starts the watch of a node's pods. Their readers run with ctx, so they finish after the watch has stopped.
func (c *Collector) watchPods(ctx context.Context, name string) *watchedNode {
	c.cfg.Log.Info("reading the logs of a virtual node", zap.String("node", name))
	watchCtx, stop := context.WithCancel(ctx)
	n := &watchedNode{name: name, openSlots: make(chan struct{}, maxOpeningPerNode), stop: stop, pods: sets.New[types.UID]()}
	selector := fields.OneTermEqualSelector("spec.nodeName", name).String()
	pods := informer.New(informer.Options[*corev1.Pod]{
		Name: fmt.Sprintf("pods on %s", name),
		ListWatch: informer.ListWatch(c.cfg.Client, c.cfg.Client.CoreV1().Pods(metav1.NamespaceAll),
			func(o *metav1.ListOptions) { o.FieldSelector = selector }),
		Trim: informer.WithDedup(trimPod), Changed: func(oldObj, newObj *corev1.Pod) { c.podChanged(ctx, n, oldObj, newObj) },
	})

	c.running.Go(func() { pods.Run(watchCtx) })
	return n
}

// stopIfUnusedLocked stops the watch of a deleted Node once its pods, which can outlast it, are gone too.
func (c *Collector) stopIfUnusedLocked(n *watchedNode) {
	if n.deleted && n.pods.Len() == 0 {
		n.stop()
		delete(c.nodes, n.name)
	}
}

// podChanged tracks the pods of a node, and updates their readers.
func (c *Collector) podChanged(ctx context.Context, n *watchedNode, oldObj, newObj *corev1.Pod) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.nodes[n.name] != n {
		return // a late event of a stopped watch
	}
	if oldObj != nil {
		n.pods.Delete(oldObj.UID)
	}
	if newObj != nil {
		n.pods.Insert(newObj.UID)
	}

	c.syncReadersLocked(ctx, n, oldObj, newObj)
	c.stopIfUnusedLocked(n)
}

// trimPod keeps only the fields that are needed to read and label logs.
func trimPod(pod *corev1.Pod) {
	pod.ManagedFields = nil
	if service := pod.Annotations[annotationService]; service != "" {
		pod.Annotations = map[string]string{annotationService: service}
	} else {
		pod.Annotations = nil
	}

	pod.Spec = corev1.PodSpec{NodeName: pod.Spec.NodeName}
	pod.Status = corev1.PodStatus{
		InitContainerStatuses: pod.Status.InitContainerStatuses, ContainerStatuses: pod.Status.ContainerStatuses,
		EphemeralContainerStatuses: pod.Status.EphemeralContainerStatuses,
	}
}

// syncReadersLocked passes a pod event to the readers of its containers, and starts missing readers.
func (c *Collector) syncReadersLocked(ctx context.Context, n *watchedNode, oldObj, newObj *corev1.Pod) {
	if oldObj != nil && (newObj == nil || newObj.UID != oldObj.UID) {
		for _, r := range c.readers[string(oldObj.UID)] {
			r.update(nil)
		}
		delete(c.readers, string(oldObj.UID))
	}

	if newObj == nil || reflector.Idle(newObj) {
		return
	}

	readers := c.readers[string(newObj.UID)]
	if readers == nil {
		readers = map[string]*containerReader{}
		c.readers[string(newObj.UID)] = readers
	}

	for s := range allContainerStatuses(newObj) {
		if r := readers[s.Name]; r != nil {
			r.update(newObj)
			continue
		}
		if _, ok := nextRequest(s, completedLogs{}); !ok {
			continue // the container has not started
		}

		r := &containerReader{collector: c, container: s.Name, pod: newObj, openSlots: n.openSlots, changed: make(chan struct{}, 1)}
		r.checkpoint = c.checkpoints.claim(string(newObj.UID) + "/" + s.Name)
		readers[s.Name] = r
		c.running.Go(func() {
			r.run(ctx)
			if ctx.Err() == nil {
				c.checkpoints.release(r.checkpoint)
			}
		})
	}
}
