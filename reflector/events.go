package reflector

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// twinWaitTimeout is how long an Event waits for its twin to appear in the cache, because the Event watch may be ahead
// of the pod watch. Events about deleted pods, or pods that are not twins, are dropped after it.
const twinWaitTimeout = 10 * time.Second

// pvcKind is the kind of a PVC in object references.
const pvcKind = "PersistentVolumeClaim"

// eventController forwards Events for all pairs. It has its own queue and worker, so that no pod waits for an Event.
type eventController struct {
	home  *Home
	queue workQueue

	mu        sync.Mutex
	pending   map[key]pendingEvent        // guarded by mu; the peers' Events that are not forwarded yet
	histories map[types.UID]*eventHistory // guarded by mu; by UID of the local pod or PVC, until it is deleted
	startedAt time.Time                   // guarded by mu
}

// pendingEvent is an Event of a peer that waits to be forwarded.
type pendingEvent struct {
	event      *corev1.Event
	receivedAt time.Time
}

func newEventLoop(h *Home) *eventController {
	return &eventController{
		home: h, queue: newQueue("events"), pending: map[key]pendingEvent{},
		histories: map[types.UID]*eventHistory{},
	}
}

// run forwards Events until ctx is canceled.
func (l *eventController) run(ctx context.Context) {
	l.mu.Lock()
	l.startedAt = time.Now()
	l.mu.Unlock()
	stop := context.AfterFunc(ctx, l.queue.ShutDown)
	defer stop()
	for l.processNextItem(ctx) {
	}
}

// watchWarnings watches the Warning Events about pods in the tenant namespace until ctx is canceled.
func (s *remoteNamespace) watchWarnings(ctx context.Context) {
	client := s.pair.cfg.Remote
	warnings := fields.Set{"type": corev1.EventTypeWarning, "involvedObject.kind": "Pod"}.String()
	lw := informer.ListWatch(client, client.CoreV1().Events(s.remote), func(o *metav1.ListOptions) { o.FieldSelector = warnings })
	informer.Stream(ctx, "events in "+s.remote, lw, func(e *corev1.Event) { s.pair.home.events.enqueue(s, e) })
}

// watchPVCEvents watches the Events about PVCs in the tenant namespace, from its first volume until ctx is canceled.
// Normal Events are included, because Kubernetes reports a missing provisioner or default StorageClass with that type.
func (s *remoteNamespace) watchPVCEvents(ctx context.Context) {
	if !waitForAll(ctx, s.hasVolumes) {
		return
	}
	client := s.pair.cfg.Remote
	pvcs := fields.OneTermEqualSelector("involvedObject.kind", pvcKind).String()
	lw := informer.ListWatch(client, client.CoreV1().Events(s.remote), func(o *metav1.ListOptions) { o.FieldSelector = pvcs })
	informer.Stream(ctx, "PVC events in "+s.remote, lw, func(e *corev1.Event) { s.pair.home.events.enqueue(s, e) })
}

// startPVCEvents lets watchPVCEvents begin. It does not block.
func (s *remoteNamespace) startPVCEvents() {
	select {
	case s.hasVolumes <- struct{}{}:
	default:
	}
}

// enqueue queues an Event. It replaces a pending version of the same Event.
func (l *eventController) enqueue(s *remoteNamespace, e *corev1.Event) {
	e.ManagedFields, e.Labels, e.Annotations, e.Related = nil, nil, nil, nil
	k := key{s.pair.cfg.Node, kindEvent, s.local, e.Name}
	l.mu.Lock()
	l.pending[k] = pendingEvent{e, time.Now()}
	l.mu.Unlock()
	l.queue.Add(k)
}

// processNextItem returns false when the queue is shut down.
func (l *eventController) processNextItem(ctx context.Context) bool {
	k, quit := l.queue.Get()
	if quit {
		return false
	}
	defer l.queue.Done(k)
	l.mu.Lock()
	event, ok := l.pending[k]
	l.mu.Unlock()
	if !ok {
		return true
	}
	requeueAfter, done, err := l.reconcile(ctx, k, event)
	switch {
	case err != nil && !isPermanent(err):
		l.home.cfg.Log.Debug("cannot forward event; retrying", zap.String("node", k.node), zap.String("namespace", k.namespace),
			zap.String("name", k.name), zap.Error(err))
		l.queue.AddRateLimited(k)
	case err == nil && !done:
		l.queue.AddAfter(k, requeueAfter)
	default:
		l.queue.Forget(k)
		l.mu.Lock()
		if l.pending[k] == event {
			delete(l.pending, k)
		}
		l.mu.Unlock()
	}
	return true
}

// isPermanent reports whether retrying cannot help, for example because the namespace is terminating.
func isPermanent(err error) bool {
	_, rejected := rejectionReason(err)
	return rejected || apierrors.IsNotFound(err)
}

// reconcile performs one step for an Event about an existing twin. It returns whether the Event is done, and otherwise
// when to requeue it.
func (l *eventController) reconcile(ctx context.Context, k key, event pendingEvent) (requeueAfter time.Duration, done bool, err error) {
	p := l.home.pair(k.node)
	if p == nil {
		return 0, true, nil
	}
	s := p.namespace(k.namespace)
	if s == nil {
		return 0, true, nil
	}
	now := time.Now()
	want, known := s.translateEvent(event.event)
	if !known {
		wait := !s.synced.Load() || !p.pods.HasSynced() || now.Sub(event.receivedAt) < twinWaitTimeout
		return time.Second, !wait, nil
	}
	if want == nil {
		return 0, true, nil
	}
	next, requeueAfter := l.plan(want, now)
	if done = next == eventNone && requeueAfter == 0; next != eventNone {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		err = l.apply(ctx, want, next, now)
	}
	if !p.exists(want.InvolvedObject) {
		l.forget(want.InvolvedObject.UID) // the object was deleted during this step
	}
	return requeueAfter, done, err
}

// translateEvent returns the Event to create at home. known is false if e is about no cached twin. want is nil if such
// Events are not forwarded.
func (s *remoteNamespace) translateEvent(e *corev1.Event) (want *corev1.Event, known bool) {
	if e.InvolvedObject.Kind == pvcKind {
		if local := s.localPVCOf(e); local != nil {
			return translate.PersistentVolumeClaimEvent(e, local, s.env()), true
		}
	} else if local := s.localPodOf(e); local != nil {
		return translate.Event(e, local, s.env()), true
	}
	return nil, false
}

// exists reports whether the caches have the pod or PVC at home that ref names.
func (p *Pair) exists(ref corev1.ObjectReference) bool {
	if ref.Kind == pvcKind {
		pvc, ok := p.home.volumes.pvcs.local.Get(ref.Namespace, ref.Name)
		return ok && pvc.UID == ref.UID
	}
	pod, ok := p.pods.Get(ref.Namespace, ref.Name)
	return ok && pod.UID == ref.UID
}

// localPVCOf returns the PVC at home whose twin an Event is about, or nil.
func (s *remoteNamespace) localPVCOf(e *corev1.Event) *corev1.PersistentVolumeClaim {
	v := s.pair.home.volumes
	if twin, ok := s.twinPVCs().Get(s.remote, e.InvolvedObject.Name); ok {
		if f := v.twinInputFor(s, translate.OriginName(twin)); f.twin != nil && f.twin.UID == e.InvolvedObject.UID {
			return f.local
		}
		return nil
	}
	// The peer's PVC of an ephemeral volume is in no cache. Its age tells it from that of an earlier pod with the same name.
	f := v.twinInputFor(s, e.InvolvedObject.Name)
	if !f.isInPeer() || !f.isEphemeral() || !f.ownerOnNode {
		return nil
	}
	if pod, ok := s.twins.Get(s.remote, ephemeralOwner(f.local).Name); ok && !e.CreationTimestamp.Before(&pod.CreationTimestamp) {
		return f.local
	}
	return nil
}

// localPodOf returns the local pod whose twin an Event is about, or nil.
func (s *remoteNamespace) localPodOf(e *corev1.Event) *corev1.Pod {
	twin, ok := s.twins.Get(s.remote, e.InvolvedObject.Name)
	if !ok || twin.UID != e.InvolvedObject.UID {
		return nil
	}
	local, ok := s.pair.pods.Get(s.local, twin.Name)
	if !ok || local.UID != originUID(twin) {
		return nil
	}
	return local
}

// plan returns the next step for an Event from the history of its object.
func (l *eventController) plan(want *corev1.Event, now time.Time) (next eventStep, requeueAfter time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	history := l.histories[want.InvolvedObject.UID]
	if history == nil {
		history = newEventHistory(now)
		l.histories[want.InvolvedObject.UID] = history
	}
	return history.plan(want, l.startedAt, now)
}

func (l *eventController) record(want *corev1.Event, rec eventRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if history := l.histories[want.InvolvedObject.UID]; history != nil {
		history.record(want.Name, rec)
	}
}

// forget drops the history of a deleted pod or PVC. Its Events expire by themselves.
func (l *eventController) forget(uid types.UID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.histories, uid)
}

// apply performs one step and records the result.
func (l *eventController) apply(ctx context.Context, want *corev1.Event, next eventStep, now time.Time) error {
	client := l.home.cfg.Client.CoreV1().Events(want.Namespace)
	rec := eventRecord{state: eventRecorded}
	var have *corev1.Event
	var err error
	switch next {
	case eventGet:
		have, err = client.Get(ctx, want.Name, metav1.GetOptions{})
	case eventCreate:
		have, err = client.Create(ctx, want, metav1.CreateOptions{FieldManager: fieldManager})
		rec.writtenAt = now
	case eventPatch:
		var patch []byte
		if patch, err = countPatch(want); err == nil {
			have, err = client.Patch(ctx, want.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: fieldManager})
		}
		rec.writtenAt = now
	}
	switch {
	case err == nil:
		rec.count, rec.lastTimestamp = have.Count, have.LastTimestamp.Time
	case apierrors.IsAlreadyExists(err):
		rec = eventRecord{state: eventExists}
	case apierrors.IsNotFound(err) && next != eventCreate: // the Event has expired
		rec = eventRecord{state: eventAbsent}
	default:
		return fmt.Errorf("%s event %s/%s: %w", next, want.Namespace, want.Name, err)
	}
	l.record(want, rec)
	return nil
}
