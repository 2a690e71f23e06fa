package core

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/residency"
)

// This file starts and stops the watches of tenant namespaces. A kind without a watch has no object of ours:
//
//   - A namespace has not synced until each kind was listed, and a kind that has objects is watched.
//   - A watch starts before the first create is sent.
//   - A watch stops only if a list finds nothing, long after the last create was sent.
//
// So the cache of such a kind is like one whose watch lags. Only a third party can add an object, for example by
// restoring a backup. The kinds are listed again to find those.

const (
	// WatchIdleTimeout is how long a watch outlasts its last use, so that a CronJob does not restart it for each run. It
	// exceeds the time for which an API server may work on a create whose response was lost.
	WatchIdleTimeout = 5 * time.Minute
	// WatchCheckInterval is how often idle watches are stopped.
	WatchCheckInterval = time.Minute
	// RelistInterval is how often the kinds without a watch are listed.
	RelistInterval = time.Hour
	// maxConcurrentLists is how many tenant namespaces without pods are listed at a time for their first sync.
	maxConcurrentLists = 16
)

// watchCache is an informer.Cache of any kind.
type watchCache interface {
	Run(ctx context.Context)
	Synced() <-chan struct{}
	Len() int
}

// cacheSource is a RemoteCache of any kind.
type cacheSource interface {
	Len() int
	// newWatch returns a cache, not yet running, that serves all reads until dropWatch.
	newWatch(optional bool) watchCache
	dropWatch()
	// isEmptyAtPeer is a live read.
	isEmptyAtPeer(ctx context.Context) (bool, error)
}

// kindState is the state of one kind in a tenant namespace.
type kindState struct {
	source   cacheSource
	optional bool

	// These fields are guarded by RemoteNamespace.mu.
	known bool         // a list has found nothing, or a watch has synced
	watch *activeWatch // nil without a watch
}

// activeWatch is guarded by RemoteNamespace.mu.
type activeWatch struct {
	stop    context.CancelFunc
	usedAt  time.Time
	synced  bool
	awaited bool // a key waits for it to sync
}

// Watch starts the watch of a kind, or keeps it for another WatchIdleTimeout. It must be called before an object of the
// kind is created, and does not block.
func (ns *RemoteNamespace) Watch(k Kind) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.watchLocked(k)
}

// WatchSynced calls Watch, and reports whether the watch has synced. If not, the local objects of the kind are
// enqueued when it has. It is for decisions that treat a missing object as lost.
func (ns *RemoteNamespace) WatchSynced(k Kind) bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	w := ns.watchLocked(k)
	if w == nil {
		return false
	}
	w.awaited = true
	return w.synced
}

// watchLocked returns nil if the namespace is not running.
func (ns *RemoteNamespace) watchLocked(k Kind) *activeWatch {
	if ns.ctx == nil {
		return nil
	}

	p := ns.Pair
	state := ns.kinds[k]
	if state.watch != nil {
		state.watch.usedAt = time.Now()
		return state.watch
	}

	ctx, cancel := context.WithCancel(ns.ctx)
	w := &activeWatch{stop: cancel, usedAt: time.Now()}
	objects := state.source.newWatch(state.optional)
	state.watch = w

	p.wg.Go(func() {
		objects.Run(ctx)
		if objects.Len() > 0 {
			ns.Watch(k) // an object arrived while the idle watch was being stopped
		}
	})

	p.wg.Go(func() {
		if WaitForAll(ctx, objects.Synced()) {
			ns.markKnown(k, w)
		}
	})

	p.Hooks.OnWatchStart(ctx, ns, k, &p.wg)
	if k == KindPod {
		ns.skipListQueue()
	}
	return w
}

// markKnown records that the watch w of a kind has synced or, if w is nil, that a list has found nothing.
func (ns *RemoteNamespace) markKnown(k Kind, w *activeWatch) {
	ns.mu.Lock()
	ns.kinds[k].known = true
	all := true
	awaited := false

	for _, state := range ns.kinds {
		all = all && state.known
	}

	if w != nil {
		w.synced = true
		awaited = w.awaited
	}
	ns.mu.Unlock()

	first := all && !ns.synced.Swap(true)
	p := ns.Pair
	switch {
	case first:
		p.enqueueNamespace(ns.Local)
	case awaited && k == KindPod:
		for _, pod := range p.Pods.Index(cache.NamespaceIndex, ns.Local) {
			p.Home.Queue.Add(p.PodKey(pod.Namespace, pod.Name))
		}
	case awaited:
		p.Home.Copiers[k].EnqueueLocal(ns)
	}

	if first && !ns.isWantedWithoutPods() {
		ns.Pair.NotifyWantedChanged() // an empty tenant namespace may no longer be needed
	}
}

// isWantedWithoutPods reports whether the namespace has no pods and is needed regardless of its content. The first sync
// of such a namespace need not trigger a pass over all namespaces.
func (ns *RemoteNamespace) isWantedWithoutPods() bool {
	local, ok := ns.Pair.Home.Namespaces.Get("", ns.Local)
	return ok && local.DeletionTimestamp == nil && !ns.hasPods() &&
		residency.Decide(ns.Pair.Grant(ns.Local), residency.Object{Kind: residency.Namespace, Present: true}) == residency.Sync
}

// hasPods reports whether the namespace has a pod on a virtual node that may have or get a twin.
func (ns *RemoteNamespace) hasPods() bool {
	return ns.Pair.Pods.Any(cache.NamespaceIndex, ns.Local, func(pod *corev1.Pod) bool { return !IsIdle(pod) })
}

// start begins the first sync. The namespace runs until stop is called or ctx is canceled.
func (ns *RemoteNamespace) start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	urgent := make(chan struct{})
	ns.mu.Lock()
	ns.ctx = ctx
	ns.cancel = cancel
	ns.skipListQueue = sync.OnceFunc(func() { close(urgent) })
	ns.mu.Unlock()
	ns.Pair.unlisted.Add(1)
	ns.Pair.wg.Go(func() { ns.listUntilSuccess(ctx, urgent) })
}

// stop stops all watches. None starts afterwards.
func (ns *RemoteNamespace) stop() {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.ctx != nil {
		ns.cancel()
		ns.ctx = nil
	}
}

// listUntilSuccess retries the first list until ctx is canceled.
func (ns *RemoteNamespace) listUntilSuccess(ctx context.Context, urgent <-chan struct{}) {
	p := ns.Pair
	backoff := wait.Backoff{Duration: 100 * time.Millisecond, Cap: 2 * time.Second, Steps: math.MaxInt, Factor: 2, Jitter: 0.5}
	for attempt := 0; ; attempt++ {
		err := ns.listInTurn(ctx, urgent)
		if attempt == 0 {
			p.unlisted.Add(-1)
		}
		if err == nil {
			return
		}
		if attempt == MaxQuickRetries && ctx.Err() == nil {
			p.Home.Config.Log.Warn("cannot list a tenant namespace; retrying", zap.String("peer", p.Config.Peer),
				zap.String("namespace", ns.Local), zap.Error(err))
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(backoff.Step()):
		}
	}
}

// listInTurn calls listUnwatched when fewer than maxConcurrentLists others do, or urgent is closed.
func (ns *RemoteNamespace) listInTurn(ctx context.Context, urgent <-chan struct{}) error {
	select {
	case ns.Pair.listSlots <- struct{}{}:
		defer func() { <-ns.Pair.listSlots }()
	case <-urgent:
	case <-ctx.Done():
		return ctx.Err()
	}
	return ns.listUnwatched(ctx)
}

// listUnwatched lists the kinds without a watch in parallel, and watches those that have objects.
func (ns *RemoteNamespace) listUnwatched(ctx context.Context) error {
	kinds := ns.kindsWhere(func(state *kindState) bool { return state.watch == nil })
	errs := make([]error, len(kinds))
	var wg sync.WaitGroup
	for i, k := range kinds {
		wg.Go(func() { errs[i] = ns.list(ctx, k) })
	}

	wg.Wait()
	for i, k := range kinds {
		if errs[i] != nil && !ns.kinds[k].isUnavailable(errs[i]) {
			return errs[i]
		}
	}

	// The namespace's RoleBinding may have taken effect between two of the requests, so only a second denial counts.
	for i, k := range kinds {
		if errs[i] != nil {
			errs[i] = ns.list(ctx, k)
		}
		if ns.kinds[k].isUnavailable(errs[i]) {
			errs[i] = nil
			ns.markKnown(k, nil)
		}
	}

	err := errors.Join(errs...)
	if err == nil {
		ns.listedAt.Store(new(time.Now()))
	}
	return err
}

// list starts the watch of a kind if the peer has an object of it.
func (ns *RemoteNamespace) list(ctx context.Context, k Kind) error {
	empty, err := ns.kinds[k].source.isEmptyAtPeer(ctx)
	switch {
	case err != nil:
		return err
	case empty:
		ns.markKnown(k, nil)
	default:
		ns.Watch(k)
	}
	return nil
}

// isUnavailable reports whether the error of a list means that the peer does not grant an optional kind.
func (s *kindState) isUnavailable(err error) bool { return s.optional && apierrors.IsForbidden(err) }

// kindsWhere calls match with the lock held.
func (ns *RemoteNamespace) kindsWhere(match func(*kindState) bool) (kinds []Kind) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for k, state := range ns.kinds {
		if match(state) {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// stopIfIdle stops the watch of a kind that has not been in use for WatchIdleTimeout.
func (ns *RemoteNamespace) stopIfIdle(ctx context.Context, k Kind) error {
	state := ns.kinds[k]
	inUse := state.source.Len() > 0 ||
		(k == KindPod && ns.hasPods()) ||
		(k == KindPVC && ns.Pair.Hooks.HasVolumes(ns))
	if inUse {
		ns.Watch(k)
		return nil
	}

	ns.mu.Lock()
	w := state.watch
	usedAt := w.usedAt
	ns.mu.Unlock()

	if time.Since(usedAt) < WatchIdleTimeout {
		return nil
	}

	// The watch may be broken, and have missed an object.
	if empty, err := state.source.isEmptyAtPeer(ctx); !empty && !state.isUnavailable(err) {
		return err
	}

	ns.mu.Lock()
	defer ns.mu.Unlock()

	if w.usedAt.Equal(usedAt) && (w.synced || !w.awaited) && state.source.Len() == 0 {
		w.stop()
		state.watch = nil
		state.source.dropWatch()
	}
	return nil
}

// checkWatches stops the idle watches. It also lists the kinds without a watch, if that was last done before
// staleBefore.
func (ns *RemoteNamespace) checkWatches(ctx context.Context, staleBefore time.Time) error {
	var errs []error
	for _, k := range ns.kindsWhere(func(state *kindState) bool { return state.watch != nil }) {
		errs = append(errs, ns.stopIfIdle(ctx, k))
	}
	if at := ns.listedAt.Load(); at != nil && at.Before(staleBefore) {
		errs = append(errs, ns.listUnwatched(ctx))
	}
	return errors.Join(errs...)
}

// runWatchChecks calls checkWatches for one tenant namespace at a time, until ctx is canceled. Nothing else stops a
// single watch.
func (p *Pair) runWatchChecks(ctx context.Context) {
	ticker := time.NewTicker(WatchCheckInterval)
	defer ticker.Stop()

	var staleBefore time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.reconnected:
			staleBefore = time.Now() // the peer may have been restored from a backup
		case now := <-ticker.C:
			if due := now.Add(-RelistInterval); due.After(staleBefore) {
				staleBefore = due
			}
		}

		for _, ns := range p.SyncedNamespaces() {
			if p.IsLost() || ctx.Err() != nil || ns.closed.Load() {
				continue
			}
			if err := ns.checkWatches(ctx, staleBefore); err != nil {
				p.Home.Config.Log.Debug("cannot list a tenant namespace; retrying", zap.String("peer", p.Config.Peer),
					zap.String("namespace", ns.Local), zap.Error(err))
			}
		}
	}
}

// IsListing reports whether a tenant namespace has not finished its first attempt to list.
func (p *Pair) IsListing() bool { return p.unlisted.Load() > 0 }
