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

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector"
)

// Config says what is read and where it goes.
type Config struct {
	// Client reaches home's API server. Make it with Client, or streams that nobody reads take much memory.
	Client kubernetes.Interface
	// Nodes selects the nodes whose pods are read, by labels.
	Nodes string
	// Store takes the lines.
	Store *Store
	// Namespace has the ConfigMap that says what was sent.
	Namespace string
	Log       *zap.Logger
}

// Collector reads the logs of all containers on virtual nodes, and sends them. Use Run once.
type Collector struct {
	cfg     Config
	chunks  chan *chunk // unbuffered: who waits longest is next
	places  *places
	running sync.WaitGroup

	mu      sync.Mutex
	nodes   map[string]*node              // guarded by mu; those whose pods are watched
	readers map[string]map[string]*reader // guarded by mu; by UID of the pod and name of the container
}

// node is a virtual node whose pods are watched.
type node struct {
	name    string
	opening chan struct{}       // has an item for each log request that waits for its response
	stop    func()              // ends the watch
	pods    sets.Set[types.UID] // guarded by Collector.mu
	deleted bool                // guarded by Collector.mu; the Node no longer exists
}

// New makes a Collector that does nothing until Run.
func New(cfg Config) *Collector {
	return &Collector{
		cfg: cfg, chunks: make(chan *chunk), places: newPlaces(cfg),
		nodes: map[string]*node{}, readers: map[string]map[string]*reader{},
	}
}

// Run reads and sends until ctx ends. Then it sends what it has in hand, and notes what was sent.
func (c *Collector) Run(ctx context.Context) error {
	if err := c.places.load(ctx); err != nil {
		return err
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	c.running.Go(func() { c.places.keep(reading) })
	nodes := informer.New(informer.Options[*corev1.Node]{
		Name:      "virtual nodes",
		ListWatch: informer.ListWatch(c.cfg.Client, c.cfg.Client.CoreV1().Nodes(), func(o *metav1.ListOptions) { o.LabelSelector = c.cfg.Nodes }),
		Changed:   func(before, now *corev1.Node) { c.nodeChanged(reading, before, now) },
	})
	c.running.Go(func() { nodes.Run(reading) })
	(&sender{chunks: c.chunks, store: c.cfg.Store, places: c.places, log: c.cfg.Log}).run(ctx)
	c.running.Wait()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastWords)
	defer cancel()
	return c.places.save(last)
}

// lastWords is how long the end may take for what is in hand, and again for noting it.
const lastWords = 5 * time.Second

// nodeChanged starts the watch of a new node's pods, and records that a Node is deleted.
func (c *Collector) nodeChanged(ctx context.Context, before, now *corev1.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name := cmp.Or(now, before).Name
	n := c.nodes[name]
	if n == nil {
		n = c.watchPods(ctx, name)
		c.nodes[name] = n
	}
	n.deleted = now == nil
	c.stopIfUnused(n)
}

// watchPods starts the watch of a node's pods. Their readers run with ctx, so they finish after the watch has stopped.
func (c *Collector) watchPods(ctx context.Context, name string) *node {
	c.cfg.Log.Info("reading the logs of a virtual node", zap.String("node", name))
	watching, stop := context.WithCancel(ctx)
	n := &node{name: name, opening: make(chan struct{}, maxOpeningPerNode), stop: stop, pods: sets.New[types.UID]()}
	selector := fields.OneTermEqualSelector("spec.nodeName", name).String()
	pods := informer.New(informer.Options[*corev1.Pod]{
		Name: fmt.Sprintf("pods on %s", name),
		ListWatch: informer.ListWatch(c.cfg.Client, c.cfg.Client.CoreV1().Pods(metav1.NamespaceAll),
			func(o *metav1.ListOptions) { o.FieldSelector = selector }),
		Trim: trim, Changed: func(before, now *corev1.Pod) { c.podChanged(ctx, n, before, now) },
	})
	c.running.Go(func() { pods.Run(watching) })
	return n
}

// stopIfUnused stops the watch of a deleted Node once its pods, which can outlast it, are gone too. It needs mu.
func (c *Collector) stopIfUnused(n *node) {
	if n.deleted && n.pods.Len() == 0 {
		n.stop()
		delete(c.nodes, n.name)
	}
}

// podChanged tracks the pods of a node, and updates their readers.
func (c *Collector) podChanged(ctx context.Context, n *node, before, now *corev1.Pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes[n.name] != n {
		return // a late event of a stopped watch
	}
	if before != nil {
		n.pods.Delete(before.UID)
	}
	if now != nil {
		n.pods.Insert(now.UID)
	}
	c.see(ctx, n, before, now)
	c.stopIfUnused(n)
}

// trim leaves what is needed to read a log and to say whose it is.
func trim(pod *corev1.Pod) {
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

// see passes a change of a pod on to the readers of its containers, and makes those that it has not. It needs mu.
func (c *Collector) see(ctx context.Context, n *node, before, now *corev1.Pod) {
	if before != nil && (now == nil || now.UID != before.UID) {
		for _, r := range c.readers[string(before.UID)] {
			r.tell(nil)
		}
		delete(c.readers, string(before.UID))
	}
	if now == nil || reflector.Idle(now) {
		return
	}
	of := c.readers[string(now.UID)]
	if of == nil {
		of = map[string]*reader{}
		c.readers[string(now.UID)] = of
	}
	for s := range statuses(now) {
		if r := of[s.Name]; r != nil {
			r.tell(now)
			continue
		}
		if _, ok := next(s, ended{}); !ok {
			continue // it has not begun
		}
		r := &reader{c: c, container: s.Name, pod: now, opening: n.opening, changed: make(chan struct{}, 1)}
		r.place = c.places.of(string(now.UID) + "/" + s.Name)
		of[s.Name] = r
		c.running.Go(func() {
			r.run(ctx)
			if ctx.Err() == nil {
				c.places.leave(r.place)
			}
		})
	}
}
