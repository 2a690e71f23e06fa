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

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	// pollInterval is the delay before retrying while caches are not synced or after a failed list of pods.
	pollInterval = time.Second
)

// Config configures a Placer.
type Config struct {
	// Client is the client for this cluster. It must not be rate limited.
	Client kubernetes.Interface
	// REST configures the clients for the spillway.dev kinds.
	REST *rest.Config
	// Policies provides the policies of this cluster.
	Policies Policies
	// Closed explains why no pod of a namespace may be offloaded, or returns "". If nil, all namespaces are open.
	Closed func(namespace string) string
	// NamespaceLabels returns the labels of a namespace. May be nil.
	NamespaceLabels func(name string) map[string]string
	// Remote provides the pods on virtual nodes. If nil, misfits and pods that get no twin stay where they are.
	Remote RemotePods
	// Misfit returns why a pod must leave its virtual node because of misfits: Evict, or "". Remote requires it.
	Misfit func(*corev1.Namespace, *corev1.Pod) string
	// OnVolumeChange registers a handler for changes of what policy.Set.Volumes reads. May be nil.
	OnVolumeChange func(handler func())
	// Transfers is true if this cluster runs the controller of VolumeTransfers. Otherwise Migrations that have to move
	// volumes are refused. It requires Storage.
	Transfers bool
	// Storage is the cache that policy.Set.Volumes reads. May be nil.
	Storage volumes.Cache
	// Borrows reports whether this cluster borrows from a peer, and whether that is known yet. If nil, it borrows from
	// all peers.
	Borrows func(peer string) (yes, known bool)
	// Unsteered, if set, explains why new pods are not steered at admission. Every Migration is then refused with it.
	Unsteered string
	Events    record.EventRecorder
	Log       *zap.Logger
	// Clock defaults to the real clock.
	Clock clock.Clock
}

// clusterCache is the part of Caches that the burst controller uses.
type clusterCache interface {
	Workloads
	Run(ctx context.Context)
	Synced() bool
	// Pods and Nodes return shared objects, which must not be modified.
	Pods() []*corev1.Pod
	Nodes() []*corev1.Node
}

// Placer runs the controllers that place pods. Create it with New and call Run once.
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

// Run places pods until ctx is done, and waits for its goroutines. To keep idle clusters cheap, it starts its informers
// only once there is a policy with when: Burst, a Migration, a transfer, a misfit, a pending pod that needs it, or
// unfinished work of an earlier process.
func (p *Placer) Run(ctx context.Context) {
	loop.RunAll(ctx, p.replaceOutdated, p.runWhenNeeded)
}

func (p *Placer) runWhenNeeded(ctx context.Context) {
	changed := newNotifier()
	stop := p.cfg.Policies.Notify(func(string) { changed.notify() })
	needed := p.waitUntilNeeded(ctx, changed)
	stop()
	if !needed {
		return
	}

	b := newBurstController(p.cfg, p.client)
	caches := NewCaches(p.cfg.Client, b.changed.notify)
	mover := newCheckedMover(p.cfg, NewMover(p.cfg.Client, p.cfg.Events))
	b.caches = caches
	b.mover = mover
	b.obstacles = mover

	m := newMigrationController(p.cfg, caches, mover)
	m.obstacleFor = mover.reasonFor
	if p.cfg.OnVolumeChange != nil {
		p.cfg.OnVolumeChange(func() { // a pod that waits for its volume is down
			b.changed.notify()
			m.wake()
		})
	}

	monitor := &reachabilityMonitor{cfg: p.cfg, caches: caches, load: m.loadNetwork, changed: b.changed.notify}
	m.reachability = monitor
	b.statuses.reachability = monitor
	b.sweep = func(ctx context.Context) (bool, error) {
		return Sweep(ctx, caches, sweepMover{b}, m.isMoving, p.cfg.Clock.Now())
	}
	watchMisfits := func(ctx context.Context) { p.watchMisfits(ctx, b.changed) }
	loop.RunAll(ctx, caches.Run, b.groups.run, b.run, m.run, monitor.run, watchMisfits)
}

// waitUntilNeeded returns true once there are pods to place, and false when ctx is done.
func (p *Placer) waitUntilNeeded(ctx context.Context, changed *notifier) bool {
	var watching sync.WaitGroup
	defer watching.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	needed := newNotifier()
	watchPending := sync.OnceFunc(func() { watching.Go(func() { p.watchPending(ctx, needed) }) })
	watching.Go(func() { p.watchRemote(ctx, needed) })

	listed := false
	for {
		if p.cfg.Policies.Synced() {
			sets := p.cfg.Policies.Governed()
			if alwaysNeedsPlacer(sets) {
				return true
			}
			if len(sets) > 0 {
				watchPending()
			}

			listed = listed || p.checkUnfinished(ctx, needed)
		}

		var retry <-chan time.Time
		if !listed {
			retry = p.cfg.Clock.After(pollInterval)
		}

		select {
		case <-ctx.Done():
			return false
		case <-needed.ch:
			return true
		case <-changed.ch:
		case <-retry:
		}
	}
}

// checkUnfinished notifies needed if an earlier process has left work, and reports whether it could find that out.
func (p *Placer) checkUnfinished(ctx context.Context, needed *notifier) bool {
	unfinished, err := hasUnfinishedPods(ctx, p.cfg.Client)
	if err != nil && ctx.Err() == nil {
		p.cfg.Log.Warn("cannot check for gated or released pods", zap.Error(err))
	}
	if unfinished {
		needed.notify()
	}
	return err == nil
}

// alwaysNeedsPlacer reports whether any namespace has a burst policy, a Migration, a transfer or a transferred volume.
func alwaysNeedsPlacer(sets map[string]policy.Set) bool {
	for _, set := range sets {
		if len(set.BurstPolicies()) > 0 || len(set.Migrations()) > 0 || set.HasTransfers() {
			return true
		}
	}
	return false
}

// hasUnfinishedPods reports whether any pod is gated or released. An earlier process may have left such pods for a
// policy or Migration that no longer exists.
func hasUnfinishedPods(ctx context.Context, client kubernetes.Interface) (found bool, err error) {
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

// notifier wakes one waiting goroutine. It coalesces notifications.
type notifier struct{ ch chan struct{} }

func newNotifier() *notifier { return &notifier{ch: make(chan struct{}, 1)} }

// notify never blocks.
func (b *notifier) notify() { loop.Trigger(b.ch) }
