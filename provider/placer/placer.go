package placer

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/clock"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/podaffinity"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	// lookEvery is how often it is asked whether the policies are known by now, and whether the last look at the pods succeeds.
	lookEvery = time.Second
)

// Config says in which cluster pods are placed.
type Config struct {
	// Client reaches this cluster's API server. It must have no rate limit.
	Client kubernetes.Interface
	// REST reaches it for the kinds of spillway.dev.
	REST *rest.Config
	// Policies of this cluster.
	Policies Policies
	// Closed says why no pod of a namespace may leave; empty when pods may. Nil: nobody keeps them.
	Closed func(namespace string) string
	// NamespaceLabels returns the labels of a namespace. May be nil.
	NamespaceLabels func(name string) map[string]string
	// OnVolumeChange registers a handler for changes of what policy.Set.Volumes reads. May be nil.
	OnVolumeChange func(handler func())
	// Borrows says whether this cluster borrows from a peer; known is false while that is not known. Nil: it does from all.
	Borrows func(peer string) (yes, known bool)
	// Unsteered says why nobody steers new pods, a sentence, so that no Migration can begin; empty: somebody does.
	Unsteered string
	Events    record.EventRecorder
	Log       *zap.Logger
	// Clock is the real one when nil.
	Clock clock.Clock
}

// caches is what the loops read; Caches is the real one.
type caches interface {
	Workloads
	Run(ctx context.Context)
	Synced() bool
	// Pods and Nodes of the cluster. Shared: they are not changed.
	Pods() []*corev1.Pod
	Nodes() []*corev1.Node
}

// Placer runs the loops that place pods. Make it with New, then Run it once.
type Placer struct {
	cfg    Config
	client func(namespace string) client.Policies
}

// New returns a Placer that does nothing before Run.
func New(cfg Config) (*Placer, error) {
	if cfg.Clock == nil {
		cfg.Clock = clock.RealClock{}
	}
	if cfg.Closed == nil {
		cfg.Closed = func(string) string { return "" }
	}
	policies, err := client.NewPolicies(cfg.REST)
	if err != nil {
		return nil, err
	}
	return &Placer{cfg: cfg, client: policies}, nil
}

// Run places pods until ctx ends, and waits for its goroutines. It watches the cluster's pods once there is a policy with when: Burst,
// a Migration, a pending pod that needs it, or something that an earlier process has begun; a cluster without them pays nothing.
func (p *Placer) Run(ctx context.Context) {
	changed := newBell()
	stop := p.cfg.Policies.Notify(func(string) { changed.ring() })
	begin := p.await(ctx, changed)
	stop()
	if !begin {
		return
	}
	b := newBursts(p.cfg, p.client)
	seen := NewCaches(p.cfg.Client, b.bell.ring)
	if p.cfg.OnVolumeChange != nil {
		p.cfg.OnVolumeChange(b.bell.ring)
	}
	mover := newObstacles(p.cfg, NewMover(p.cfg.Client, p.cfg.Events))
	b.caches, b.mover, b.obstacles = seen, mover, mover
	m := newMigrations(p.cfg, seen, mover)
	m.stays = mover.of
	monitor := &reachabilityMonitor{cfg: p.cfg, caches: seen, load: m.loadNetwork, changed: b.bell.ring}
	m.reachability, b.statuses.reachability = monitor, monitor
	b.sweep = func(ctx context.Context) (bool, error) {
		return Sweep(ctx, seen, noting{b}, m.wished, p.cfg.Clock.Now())
	}
	var wg sync.WaitGroup
	for _, run := range []func(context.Context){seen.Run, b.run, m.run, monitor.run} {
		wg.Go(func() { run(ctx) })
	}
	wg.Wait()
}

// await returns true once there is something to place, and false when ctx has ended.
func (p *Placer) await(ctx context.Context, changed *bell) bool {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	needed := newBell()
	watchPending := sync.OnceFunc(func() { watching.Go(func() { p.watchPending(ctx, needed) }) })
	looked := false
	for {
		if p.cfg.Policies.Synced() {
			sets := p.cfg.Policies.Governed()
			if wanted(sets) {
				return true
			}
			if len(sets) > 0 {
				watchPending()
			}
			if !looked {
				left, err := leftBehind(ctx, p.cfg.Client)
				if err != nil && ctx.Err() == nil {
					p.cfg.Log.Warn("pods not looked at", zap.Error(err))
				}
				if left {
					return true
				}
				looked = err == nil
			}
		}
		var retry <-chan time.Time
		if !looked {
			retry = p.cfg.Clock.After(lookEvery)
		}
		select {
		case <-ctx.Done():
			return false
		case <-needed.rung:
			return true
		case <-changed.rung:
		case <-retry:
		}
	}
}

// watchPending rings when an unscheduled pod needs the placer because of its PVCs or its affinity. It caches nothing.
func (p *Placer) watchPending(ctx context.Context, needed *bell) {
	pending := informer.ListWatch(p.cfg.Client, p.cfg.Client.CoreV1().Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) {
		o.FieldSelector = "spec.nodeName="
	})
	informer.Stream(ctx, "unscheduled pods", pending, func(pod *corev1.Pod) {
		if needsPlacer(p.cfg.Policies.Set(pod.Namespace), pod) {
			needed.ring()
		}
	})
}

func needsPlacer(set policy.Set, pod *corev1.Pod) bool {
	if placement.Gated(pod) {
		return true
	}
	if !steered(set, pod) {
		return false
	}
	if !set.PeersOnly(pod) {
		return unschedulable(pod) && podaffinity.NeedsBinding(pod)
	}
	v := set.Volumes(pod)
	return v.HomeOnly() || v.Peer != "" && unschedulable(pod)
}

// wanted says whether a namespace has pods to place.
func wanted(sets map[string]policy.Set) bool {
	for _, set := range sets {
		if len(set.Bursts()) > 0 || len(set.Migrations()) > 0 {
			return true
		}
	}
	return false
}

// leftBehind says whether pods wait for Spillway, or were taken from their controllers by it: by an earlier process, for a policy or
// Migration that is gone by now.
func leftBehind(ctx context.Context, client kubernetes.Interface) (found bool, err error) {
	for _, o := range []metav1.ListOptions{{LabelSelector: v1alpha1.LabelMoving}, {FieldSelector: "spec.nodeName="}} {
		if err := informer.Each(ctx, client.CoreV1().Pods(metav1.NamespaceAll).List, o, func(pod *corev1.Pod) bool {
			_, released := pod.Labels[v1alpha1.LabelMoving]
			found = found || released || placement.Gated(pod)
			return !found
		}); err != nil {
			return false, fmt.Errorf("list pods: %w", err)
		}
	}
	return found, nil
}

// bell wakes one who waits; ringing it twice wakes him once.
type bell struct{ rung chan struct{} }

func newBell() *bell { return &bell{rung: make(chan struct{}, 1)} }

// ring does not block.
func (b *bell) ring() {
	select {
	case b.rung <- struct{}{}:
	default:
	}
}
