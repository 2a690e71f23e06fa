package placer

import (
	"cmp"
	"context"
	"sync/atomic"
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
	// idleFactor is the pause after a pass as a multiple of the time that it took to collect the input and decide. It
	// limits a large cluster to a fifth of a core. Writes do not count, because they mostly wait.
	idleFactor = 4
	// expectationsTimeout is how long to wait for a write to a pod to appear in the caches. movesTimeout is the same for
	// a move. It is shorter, because all other moves wait too.
	expectationsTimeout = 30 * time.Second
	movesTimeout        = 5 * time.Second
	// refusedRetryDelay applies after a PodDisruptionBudget refused an eviction, failedRetryDelay after a failed write.
	refusedRetryDelay = 2 * time.Second
	failedRetryDelay  = 30 * time.Second
)

// burstController moves the pods of policies with when: Burst to peers and back home. It derives its decisions from the
// objects, and can safely lose its in-memory state: the capacity history and the pending writes. Only the goroutine of
// run accesses that state.
type burstController struct {
	cfg    Config
	caches clusterCache
	groups *groupCaches
	mover  Mover
	decide func(placement.Input) placement.Outcome
	next   func(placement.Workload, placement.DesiredPlacement, time.Time) (moves []placement.Move, done bool)
	// sweep evicts released pods that are no longer needed. See Sweep.
	sweep   func(ctx context.Context) (refused bool, err error)
	changed *notifier // notified on every relevant change

	history      placement.History
	requests     map[types.UID]cachedRequests
	expectations map[types.UID]expectation // writes that the caches have not shown yet
	retryAt      map[types.UID]time.Time
	waitEvents   map[types.UID]waitEvent
	pause        time.Duration // before the next pass
	autoscaler   scaleUpRefusals
	obstacles    *checkedMover // may be nil
	statuses     *statusWriter
	stalled      atomic.Pointer[map[string]int] // by policy; also read by scrapes
}

// pendingWrite is the resourceVersion that a pod had before a write, and the time of the write.
type pendingWrite struct {
	resourceVersion string
	at              time.Time
}

// expectation is a write that the caches have not shown yet.
type expectation struct {
	resourceVersion string // before the write
	expires         time.Time
	// assumed, if not nil, is the result of the write. Passes use it in place of the cached pod, so they need not wait
	// for the caches to account for the capacity that the pod was given.
	assumed *corev1.Pod
	move    bool
}

func newBurstController(cfg Config, policies func(namespace string) client.Policies) *burstController {
	changed := newNotifier()
	return &burstController{
		cfg: cfg, decide: placement.Decide, next: placement.Next, changed: changed,
		groups:   newGroupCaches(cfg.Client, changed.notify),
		requests: map[types.UID]cachedRequests{}, expectations: map[types.UID]expectation{},
		retryAt: map[types.UID]time.Time{}, waitEvents: map[types.UID]waitEvent{},
		pause: batchDelay, statuses: newStatusWriter(policies),
	}
}

// run reconciles after every change until ctx is done.
func (b *burstController) run(ctx context.Context) {
	defer b.cfg.Policies.Notify(func(string) { b.changed.notify() })()
	defer scraped.Add(b.collectMetrics)()

	b.changed.notify()
	var next time.Time
	for b.waitForChange(ctx, next) && b.sleep(ctx, b.pause) {
		select {
		case <-b.changed.ch: // the coming pass covers this change
		default:
		}
		start := b.cfg.Clock.Now()
		next = b.reconcile(ctx)
		observePass("burst", b.cfg.Clock.Since(start))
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
	if d <= 0 {
		return ctx.Err() == nil
	}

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
	w := newRequeue(now)
	pods := b.caches.Pods()
	b.prune(pods, now)
	pods, moving := b.assume(pods)
	busy := b.cfg.Clock.Since(now)
	w.at(b.obstacles.recheck(ctx, pods))
	if moving {
		w.after(pollInterval) // stale caches would start more moves than a workload allows
	} else {
		b.sweepReleased(ctx, w)
	}
	var g *burstInput
	var out placement.Outcome
	busy += b.timed(func() { g = b.collectInput(pods, now) })
	b.autoscaler.poll(ctx, b.cfg, g, w)
	busy += b.timed(func() { out = b.decide(g.input) })
	b.history = out.History
	w.at(out.Next)

	b.pause = idleFactor * busy
	writes, returns := b.sortDecisions(out.Decisions, w)
	if b.writeAll(ctx, g.interleave(writes), max(minWriteBudget, b.pause), w) {
		b.pause = max(batchDelay, b.pause)
	} else {
		b.pause = 0        // the writes took at least as long as the pause
		b.changed.notify() // the next pass decides again for the remaining pods
	}
	if !moving {
		b.comeHome(ctx, g, returns, w)
		b.evictOtherMisfits(ctx, pods, returns, w)
	}
	b.updateStatuses(ctx, g, out.Policies, w)
	return w.next
}

func (b *burstController) timed(f func()) time.Duration {
	start := b.cfg.Clock.Now()
	f()
	return b.cfg.Clock.Since(start)
}

// assume returns the pods with the results of pending writes, and whether the caches have yet to show a move.
func (b *burstController) assume(cached []*corev1.Pod) (pods []*corev1.Pod, moving bool) {
	if len(b.expectations) == 0 {
		return cached, false
	}
	pods = make([]*corev1.Pod, len(cached))
	for i, pod := range cached {
		e := b.expectations[pod.UID]
		pods[i] = cmp.Or(e.assumed, pod)
		moving = moving || e.move
	}
	return pods, moving
}

// prune drops the writes that the caches now show, and the state of deleted pods.
func (b *burstController) prune(pods []*corev1.Pod, now time.Time) {
	byUID := make(map[types.UID]*corev1.Pod, len(pods))
	for _, pod := range pods {
		byUID[pod.UID] = pod
	}

	for uid, e := range b.expectations {
		if pod := byUID[uid]; pod == nil || pod.ResourceVersion != e.resourceVersion || !now.Before(e.expires) {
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

	for uid := range b.waitEvents {
		if pod := byUID[uid]; pod == nil || pod.Spec.NodeName != "" {
			delete(b.waitEvents, uid)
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
	stalled := make(map[string]int, len(states))
	defer b.stalled.Store(&stalled)

	for i, p := range g.policies {
		if i >= len(states) {
			break
		}
		stalled[p.Namespace+"/"+p.Name] = states[i].Stalled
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
