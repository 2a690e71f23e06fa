package drain

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/evacuation"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	// evictionRetryDelay is the delay before an eviction that a PodDisruptionBudget blocked is retried. It is shorter
	// than the 5 s of kubectl drain, because such a request is cheap for the API server.
	evictionRetryDelay = 2 * time.Second

	// planInterval is how often the workloads are read to decide which pods may leave.
	planInterval = time.Second

	// retryCheckInterval is how often evictAll checks for evictions that are due for a retry.
	retryCheckInterval = 500 * time.Millisecond
)

type podsByUID map[types.UID]*corev1.Pod

// evictionTracker tracks the progress of each pod to evict. It uses no client and no clock.
type evictionTracker struct {
	all       []*corev1.Pod
	evicting  map[types.UID]bool // evicted, but not yet deleted
	retryAt   map[types.UID]time.Time
	blockedBy map[types.UID]string // what blocks the eviction, for messages
	exists    map[types.UID]bool
	steps     map[types.UID]removal.Step // of the last plan
	planAt    time.Time                  // when the last plan expires
}

func newEvictionTracker(pods []*corev1.Pod) *evictionTracker {
	e := &evictionTracker{all: pods, evicting: map[types.UID]bool{}, retryAt: map[types.UID]time.Time{},
		blockedBy: map[types.UID]string{}, exists: map[types.UID]bool{}}
	for _, pod := range pods {
		e.exists[pod.UID] = true
	}
	return e
}

// observe records which pods still exist and returns how many are gone.
func (e *evictionTracker) observe(current podsByUID) (gone int) {
	for _, pod := range e.all {
		latest, found := current[pod.UID]
		if !found {
			delete(e.exists, pod.UID)
			delete(e.evicting, pod.UID)
			delete(e.blockedBy, pod.UID)
			gone++
		} else if latest.DeletionTimestamp != nil {
			e.markEvicted(pod.UID)
		}
	}

	return gone
}

func (e *evictionTracker) markEvicted(uid types.UID) {
	e.evicting[uid] = true
	delete(e.blockedBy, uid)
}

// markBlocked records that blocker prevents the pod's eviction, which is retried at retryAt.
func (e *evictionTracker) markBlocked(uid types.UID, blocker string, retryAt time.Time) {
	e.blockedBy[uid] = blocker
	e.retryAt[uid] = retryAt
}

// next returns the pods to evict now, so that at most limit are terminating. The least recently tried come first, so
// blocked pods do not starve the others.
func (e *evictionTracker) next(now time.Time, limit int) []*corev1.Pod {
	var list []*corev1.Pod
	for _, pod := range e.all {
		if e.exists[pod.UID] && !e.evicting[pod.UID] && !now.Before(e.retryAt[pod.UID]) {
			list = append(list, pod)
		}
	}
	slices.SortStableFunc(list, func(a, b *corev1.Pod) int { return e.retryAt[a.UID].Compare(e.retryAt[b.UID]) })
	return list[:min(len(list), max(0, limit-len(e.evicting)))]
}

// progress returns a summary like "12 of 40 gone; 3 wait for budget web-pdb".
func (e *evictionTracker) progress() string {
	parts := []string{fmt.Sprintf("%d of %d gone", len(e.all)-len(e.exists), len(e.all))}
	if len(e.evicting) > 0 {
		parts = append(parts, fmt.Sprintf("%d terminating", len(e.evicting)))
	}

	counts := map[string]int{}
	for _, blocker := range e.blockedBy {
		counts[blocker]++
	}

	for _, blocker := range slices.Sorted(maps.Keys(counts)) {
		verb := "wait"
		if counts[blocker] == 1 {
			verb = "waits"
		}
		parts = append(parts, fmt.Sprintf("%d %s for %s", counts[blocker], verb, blocker))
	}
	return strings.Join(parts, "; ")
}

// remaining returns the namespace/name of the pods that still exist.
func (e *evictionTracker) remaining() []string {
	var names []string
	for _, pod := range e.all {
		if e.exists[pod.UID] {
			names = append(names, pod.Namespace+"/"+pod.Name)
		}
	}
	return names
}

// evictAll evicts the pods of the plan, a few at a time, and waits until all are gone.
func (d *drainer) evictAll(ctx context.Context) (string, error) {
	e := newEvictionTracker(d.plan.evict)
	watchCtx, stop := context.WithCancel(ctx)
	updates := make(chan podsByUID, 1)
	watchErr := make(chan error, 1)
	var group sync.WaitGroup
	group.Go(func() { watchErr <- d.watchPods(watchCtx, updates) })
	defer func() {
		stop()
		d.remaining = e.remaining()
		group.Wait()
	}()

	ticker := time.NewTicker(retryCheckInterval)
	defer ticker.Stop()

	var current podsByUID
	for {
		select {
		case <-ctx.Done():
			return "", d.incompleteError(ctx, e.progress())
		case err := <-watchErr:
			if err == nil {
				err = d.incompleteError(ctx, e.progress())
			}
			return "", err
		case current = <-updates:
		case <-ticker.C:
		}

		if current == nil {
			continue
		}

		d.gone = e.observe(current)
		if d.gone == len(e.all) {
			return console.Plural(d.gone, "pod") + " evicted", nil
		}

		if err := d.evictDue(ctx, e); err != nil {
			return "", err
		}
		d.steps.Progress("%s", e.progress())
	}
}

// evictDue evicts the pods that may leave now.
func (d *drainer) evictDue(ctx context.Context, e *evictionTracker) error {
	now := time.Now()
	if !now.Before(e.planAt) && len(e.next(now, d.opts.maxConcurrent)) > 0 {
		if err := d.replan(ctx, e); err != nil {
			return err
		}
	}

	for _, pod := range e.next(now, d.opts.maxConcurrent) {
		if err := d.evict(ctx, e, pod); err != nil {
			return err
		}
	}
	return nil
}

// replan decides each pod's next step, and blocks the pods that have none until the next plan.
func (d *drainer) replan(ctx context.Context, e *evictionTracker) error {
	pods := slices.DeleteFunc(slices.Clone(e.all), func(pod *corev1.Pod) bool { return !e.exists[pod.UID] })
	live := d.home.Read(ctx)
	steps, held := placement.Vacate(d.readDeparture(live, pods))
	switch {
	case ctx.Err() != nil, pastDeadline(ctx):
		return d.incompleteError(ctx, e.progress())
	case live.Err() != nil:
		return live.Err()
	}

	e.planAt = time.Now().Add(planInterval)
	e.steps = map[types.UID]removal.Step{}
	for _, step := range steps {
		e.steps[step.Pod.UID] = step
	}

	for _, pod := range pods {
		switch hold := held[pod.UID]; {
		case d.snapshot.usesDiscardedVolume(pod): // no replacement will start
			delete(e.steps, pod.UID)
		case hold == "" || e.evicting[pod.UID]:
		case hold.YieldsToForce():
			e.markBlocked(pod.UID, string(hold)+", unless you use --force", e.planAt)
		default:
			e.markBlocked(pod.UID, string(hold), e.planAt)
		}
	}
	return nil
}

func (d *drainer) readDeparture(live *state.Live, pods []*corev1.Pod) placement.Departure {
	now := d.home.Clock.Now()
	departure := evacuation.ReadDeparture(live, d.home.Kube, pods, now)
	departure.Reserve = evacuation.Reserver(live, departure.Pods, d.snapshot.places, now)
	departure.Why = "The peer " + d.opts.peer + " is being drained."
	if d.opts.force { // otherwise checkSafe has found no stranded pod
		departure.Force = true
		departure.Stranded = func(pod *corev1.Pod) bool { return d.snapshot.strandedReason(pod) != "" }
	}
	return departure
}

// stepFor returns the next step of a pod that is not held. A drain skips no budget, even with --force.
func (e *evictionTracker) stepFor(pod *corev1.Pod) removal.Step {
	step, planned := e.steps[pod.UID]
	if !planned || step.Method == removal.Delete {
		return removal.Step{Pod: pod, Method: removal.Evict}
	}
	return step
}

// evict carries out the next step of one pod.
func (d *drainer) evict(ctx context.Context, e *evictionTracker, pod *corev1.Pod) error {
	step := e.stepFor(pod)
	err := eviction.Remove(ctx, d.home.Kube, step)
	if step.Method == removal.Release && apierrors.IsForbidden(err) {
		d.steps.Note("Pod %s/%s stops before its replacement starts, because you may not patch it", pod.Namespace, pod.Name)
		step.Method = removal.Evict
		err = eviction.Remove(ctx, d.home.Kube, step)
	}

	switch {
	case err == nil && step.Method == removal.Release:
		d.steps.Changed = true
		e.markBlocked(pod.UID, string(placement.HoldWorkload), e.planAt)
	case step.IfUnchanged && apierrors.IsConflict(err):
		e.markBlocked(pod.UID, string(placement.HoldWorkload), e.planAt)
	case err == nil:
		d.steps.Changed = true
		e.markEvicted(pod.UID)
	case eviction.IsObsolete(err): // the watch reports the deletion
		e.markEvicted(pod.UID)
	case eviction.IsBlocked(err):
		e.markBlocked(pod.UID, "budget "+d.snapshot.budgetNames(pod), time.Now().Add(evictionRetryDelay))
	case apierrors.IsInternalError(err): // the API server refuses to evict a pod that several budgets select
		e.markBlocked(pod.UID, "a fix of budget "+d.snapshot.budgetNames(pod)+" ("+cluster.StatusMessage(err)+")",
			time.Now().Add(evictionRetryDelay))
	case ctx.Err() != nil, pastDeadline(ctx):
		return d.incompleteError(ctx, e.progress())
	default:
		return cluster.WrapError(d.home, fmt.Sprintf("evict pod %s/%s", pod.Namespace, pod.Name), err)
	}

	return nil
}

// pastDeadline reports whether ctx's deadline has passed. client-go's rate limiter can fail with its own error just
// before ctx is done.
func pastDeadline(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && !time.Now().Before(deadline)
}

// watchPods sends the pods on the peer's nodes to updates until ctx is done. Only the latest update is kept.
func (d *drainer) watchPods(ctx context.Context, updates chan podsByUID) error {
	selector := metav1.ListOptions{}
	if len(d.nodes) == 1 {
		selector = cluster.OnNode(d.nodes[0].Name)
	}

	err := cluster.WatchUntil(ctx, cluster.PodSource(d.home), selector, func(pods map[string]*corev1.Pod) bool {
		current := podsByUID{}
		for _, pod := range pods {
			if slices.ContainsFunc(d.nodes, func(n corev1.Node) bool { return n.Name == pod.Spec.NodeName }) {
				current[pod.UID] = pod
			}
		}

		select {
		case <-updates: // drop the unread update
		default:
		}

		updates <- current
		return false
	})

	if ctx.Err() != nil {
		return nil
	}
	return cluster.WrapError(d.home, "watch pods", err)
}

// incompleteError returns the error for a drain that timed out or was interrupted.
func (d *drainer) incompleteError(ctx context.Context, progress string) error {
	action := fmt.Sprintf("The peer stays cordoned. To continue: %s. To uncordon it: %s",
		d.home.Flags.Spillway("drain", d.opts.peer, "--timeout 30m"), d.home.Flags.Spillway("uncordon", d.opts.peer))
	if errors.Is(ctx.Err(), context.Canceled) {
		return console.Problemf(action, "interrupted: %s", progress)
	}
	return console.Problemf(action, "the peer %s is not empty after %s: %s", d.opts.peer, d.opts.timeout, progress)
}
