package placer

import (
	"context"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	// batchDelay is how long changes are batched before a pass, so that scaling up a Deployment takes one pass.
	batchDelay = 200 * time.Millisecond
	// idleFactor is the pause after a pass as a multiple of its duration. It limits a large cluster to a fifth of a
	// core.
	idleFactor = 4
	// expectationsTimeout is how long to wait for a write to appear in the caches.
	expectationsTimeout = 5 * time.Second
	// refusedRetryDelay applies after a PodDisruptionBudget refused an eviction, failedRetryDelay after a failed write.
	refusedRetryDelay = 2 * time.Second
	failedRetryDelay  = 30 * time.Second
)

// burstController moves the pods of policies with when: Burst to peers and back home. It derives its decisions from the
// objects, and can safely lose its in-memory state: the capacity history and the pending writes.
type burstController struct {
	cfg    Config
	caches clusterCache
	mover  Mover
	decide func(placement.Input) placement.Outcome
	next   func(placement.Workload, placement.DesiredPlacement, time.Time) (moves []placement.Move, done bool)
	// sweep evicts released pods that are no longer needed. See Sweep.
	sweep   func(ctx context.Context) (refused bool, err error)
	changed *notifier // notified on every relevant change

	history      placement.History
	requests     map[types.UID]cachedRequests
	expectations map[types.UID]pendingWrite // writes that the caches have not shown yet
	retryAt      map[types.UID]time.Time
	waitMessages map[types.UID]string // the last Event message of each waiting pod
	autoscaler   scaleUpRefusals
	obstacles    *checkedMover // may be nil
	statuses     *statusWriter
}

// pendingWrite is the resourceVersion that a pod had before a write, and the time of the write.
type pendingWrite struct {
	resourceVersion string
	at              time.Time
}

func newBurstController(cfg Config, policies func(namespace string) client.Policies) *burstController {
	return &burstController{
		cfg: cfg, decide: placement.Decide, next: placement.Next, changed: newNotifier(),
		requests: map[types.UID]cachedRequests{}, expectations: map[types.UID]pendingWrite{},
		retryAt: map[types.UID]time.Time{}, waitMessages: map[types.UID]string{},
		statuses: newStatusWriter(policies),
	}
}

// run reconciles after every change until ctx is done.
func (b *burstController) run(ctx context.Context) {
	defer b.cfg.Policies.Notify(func(string) { b.changed.notify() })()
	b.changed.notify()
	var next time.Time
	delay := batchDelay
	for b.waitForChange(ctx, next) && b.sleep(ctx, delay) {
		select {
		case <-b.changed.ch: // the coming pass covers this change
		default:
		}
		start := b.cfg.Clock.Now()
		next = b.reconcile(ctx)
		observePass("burst", b.cfg.Clock.Since(start))
		delay = max(batchDelay, idleFactor*b.cfg.Clock.Since(start))
	}
}

// waitForChange blocks until a change, or until the given time if that is not zero. It returns false when ctx is done.
func (b *burstController) waitForChange(ctx context.Context, until time.Time) bool {
	var due <-chan time.Time
	if !until.IsZero() {
		timer := b.cfg.Clock.NewTimer(max(0, until.Sub(b.cfg.Clock.Now())))
		defer timer.Stop()
		due = timer.C()
	}
	select {
	case <-ctx.Done():
		return false
	case <-b.changed.ch:
	case <-due:
	}
	return true
}

func (b *burstController) sleep(ctx context.Context, d time.Duration) bool {
	timer := b.cfg.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C():
		return true
	}
}

// reconcile makes and applies one round of decisions. It returns when to run again even if nothing changes, or zero.
func (b *burstController) reconcile(ctx context.Context) (requeueAt time.Time) {
	now := b.cfg.Clock.Now()
	if !b.cfg.Policies.Synced() || !b.caches.Synced() {
		return now.Add(pollInterval)
	}
	pods := b.caches.Pods()
	b.prune(pods, now)
	if len(b.expectations) > 0 {
		return now.Add(pollInterval) // stale caches would repeat the last decisions
	}
	w := newRequeue(now)
	w.at(b.obstacles.recheck(ctx, pods))
	b.sweepReleased(ctx, w)
	g := b.collectInput(ctx, pods, w)
	out := b.decide(g.input)
	b.history = out.History
	w.at(out.Next)
	b.apply(ctx, g, out.Decisions, w)
	b.updateStatuses(ctx, g, out.Policies, w)
	return w.next
}

// prune drops the writes that the caches now show, and the state of deleted pods.
func (b *burstController) prune(pods []*corev1.Pod, now time.Time) {
	byUID := make(map[types.UID]*corev1.Pod, len(pods))
	for _, pod := range pods {
		byUID[pod.UID] = pod
	}
	for uid, w := range b.expectations {
		if pod := byUID[uid]; pod == nil || pod.ResourceVersion != w.resourceVersion || now.Sub(w.at) >= expectationsTimeout {
			delete(b.expectations, uid)
		}
	}
	for uid := range b.requests {
		if byUID[uid] == nil {
			delete(b.requests, uid)
		}
	}
	for uid, at := range b.retryAt {
		if byUID[uid] == nil || !now.Before(at) {
			delete(b.retryAt, uid)
		}
	}
	for uid := range b.waitMessages {
		if pod := byUID[uid]; pod == nil || pod.Spec.NodeName != "" {
			delete(b.waitMessages, uid)
		}
	}
}

// sweepReleased evicts the pods whose move has finished. It runs before new moves start.
func (b *burstController) sweepReleased(ctx context.Context, w *requeue) {
	refused, err := b.sweep(ctx)
	if err != nil && ctx.Err() == nil {
		b.cfg.Log.Warn("cannot evict released pods", zap.Error(err))
	}
	if refused || err != nil {
		w.after(refusedRetryDelay)
	}
}

// updateStatuses writes the burst conditions of all policies.
func (b *burstController) updateStatuses(ctx context.Context, g *burstInput, states []placement.State, w *requeue) {
	now := b.cfg.Clock.Now()
	b.statuses.retain(g.policies, g.others)
	for i, p := range g.policies {
		if i >= len(states) {
			break
		}
		requeueAt, err := b.statuses.write(ctx, p, burstConditions(states[i], g.closed[i]), now)
		b.handleStatusError(p.Namespace, p.Name, err, w)
		w.at(requeueAt)
	}
	for _, p := range g.others {
		b.handleStatusError(p.Namespace, p.Name, b.statuses.clear(ctx, p), w)
	}
}

func (b *burstController) handleStatusError(namespace, name string, err error, w *requeue) {
	if err != nil {
		b.cfg.Log.Warn("cannot update OffloadPolicy status", zap.String("namespace", namespace), zap.String("name", name), zap.Error(err))
		w.after(failedRetryDelay)
	}
}

// requeue collects requested times for the next pass, and keeps the earliest.
type requeue struct{ now, next time.Time }

func newRequeue(now time.Time) *requeue { return &requeue{now: now} }

// at requests a pass at t, unless t is zero. A time that has passed becomes pollInterval from now, which prevents a
// busy loop.
func (w *requeue) at(t time.Time) {
	if t.IsZero() {
		return
	}
	if !t.After(w.now) {
		t = w.now.Add(pollInterval)
	}
	if w.next.IsZero() || t.Before(w.next) {
		w.next = t
	}
}

func (w *requeue) after(d time.Duration) { w.at(w.now.Add(d)) }
