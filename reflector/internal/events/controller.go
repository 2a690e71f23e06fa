package events

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// TwinWaitTimeout is how long an Event waits for its twin to appear in the cache, because the Event watch may be ahead
// of the pod watch. Events about deleted pods, or pods that are not twins, are dropped after it.
const TwinWaitTimeout = 10 * time.Second

// PVCs finds the local PVCs that Events are about.
type PVCs interface {
	// PVC returns a cached local PVC.
	PVC(namespace, name string) (*corev1.PersistentVolumeClaim, bool)
	// LocalPVCOf returns the local PVC whose twin an Event is about, or nil.
	LocalPVCOf(ns *core.RemoteNamespace, e *corev1.Event) *corev1.PersistentVolumeClaim
}

// Controller forwards Events for all pairs. It has its own queue and worker, so that no pod waits for an Event.
type Controller struct {
	home  *core.Home
	queue core.WorkQueue
	pvcs  PVCs

	mu        sync.Mutex
	pending   map[core.Key]pendingEvent          // guarded by mu; the peers' Events that are not forwarded yet
	histories map[types.UID]*eventHistory        // guarded by mu; by UID of the local pod or PVC, until it is deleted
	watchers  map[*core.RemoteNamespace]*watcher // guarded by mu
	startedAt time.Time                          // guarded by mu
}

// pendingEvent is an Event of a peer that waits to be forwarded.
type pendingEvent struct {
	event      *corev1.Event
	receivedAt time.Time
}

// New returns a Controller. SetPVCs must be called before Run.
func New(home *core.Home) *Controller {
	return &Controller{
		home: home, queue: core.NewQueue("events"), pending: map[core.Key]pendingEvent{},
		histories: map[types.UID]*eventHistory{}, watchers: map[*core.RemoteNamespace]*watcher{},
	}
}

// SetPVCs sets the source of PVCs. It is no parameter of New, because the volume controller needs this one first.
func (c *Controller) SetPVCs(pvcs PVCs) { c.pvcs = pvcs }

// Len returns the number of Events that wait to be forwarded, and of objects that have a history.
func (c *Controller) Len() (pending, histories int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.pending), len(c.histories)
}

// Run forwards Events until ctx is canceled.
func (c *Controller) Run(ctx context.Context) {
	c.mu.Lock()
	c.startedAt = time.Now()
	c.mu.Unlock()
	stop := context.AfterFunc(ctx, c.queue.ShutDown)
	defer stop()
	for c.processNextItem(ctx) {
	}
}

// enqueue queues an Event. It replaces a pending version of the same Event.
func (c *Controller) enqueue(ns *core.RemoteNamespace, e *corev1.Event) {
	e.ManagedFields = nil
	e.Labels = nil
	e.Annotations = nil
	e.Related = nil
	k := ns.Pair.KeyFor(core.KindEvent, ns.Local, e.Name)
	c.mu.Lock()
	c.pending[k] = pendingEvent{e, time.Now()}
	c.mu.Unlock()
	c.queue.Add(k)
}

// processNextItem returns false when the queue is shut down.
func (c *Controller) processNextItem(ctx context.Context) bool {
	k, quit := c.queue.Get()
	if quit {
		return false
	}
	defer c.queue.Done(k)

	c.mu.Lock()
	event, ok := c.pending[k]
	c.mu.Unlock()

	if !ok {
		return true
	}

	requeueAfter, done, err := c.reconcile(ctx, k, event)
	switch {
	case err != nil && !isPermanent(err):
		c.home.Config.Log.Debug("cannot forward event; retrying", zap.String("node", k.Node), zap.String("namespace", k.Namespace),
			zap.String("name", k.Name), zap.Error(err))
		c.queue.AddRateLimited(k)
	case err == nil && !done:
		c.queue.AddAfter(k, requeueAfter)
	default:
		c.queue.Forget(k)
		c.mu.Lock()
		if c.pending[k] == event {
			delete(c.pending, k)
		}
		c.mu.Unlock()
	}

	return true
}

// isPermanent reports whether retrying cannot help, for example because the namespace is terminating.
func isPermanent(err error) bool {
	_, rejected := core.RejectionReason(err)
	return rejected || apierrors.IsNotFound(err)
}

// reconcile performs one step for an Event about an existing twin. It returns whether the Event is done, and otherwise
// when to requeue it.
func (c *Controller) reconcile(ctx context.Context, k core.Key, event pendingEvent) (requeueAfter time.Duration, done bool, err error) {
	p := c.home.Pair(k.Node)
	if p == nil {
		return 0, true, nil
	}

	ns := p.Namespace(k.Namespace)
	if ns == nil {
		return 0, true, nil
	}

	now := time.Now()
	want, known := c.translateEvent(ns, event.event)
	if !known {
		wait := !ns.HasSynced() || !p.Pods.HasSynced() || now.Sub(event.receivedAt) < TwinWaitTimeout
		return time.Second, !wait, nil
	}

	c.recordFindings(ns, event.event)
	if want == nil {
		return 0, true, nil
	}

	next, requeueAfter := c.plan(want, now)
	done = next == eventNone && requeueAfter == 0
	if next != eventNone {
		ctx, cancel := context.WithTimeout(ctx, core.RequestTimeout)
		defer cancel()
		err = c.apply(ctx, want, next, now)
	}
	if !c.exists(p, want.InvolvedObject) {
		c.Forget(want.InvolvedObject.UID) // the object was deleted during this step
	}

	return requeueAfter, done, err
}

// recordFindings passes on what an Event says about a twin, and the twin's status does not.
func (c *Controller) recordFindings(ns *core.RemoteNamespace, e *corev1.Event) {
	p := ns.Pair
	twin, ok := ns.Twins.Get(ns.Remote, e.InvolvedObject.Name)
	if !ok || twin.UID != e.InvolvedObject.UID {
		return
	}

	_, at := translate.EventSeen(e)
	changed := p.SandboxFailures.Set(twin, translate.SandboxFailure(e, twin), at.Time)
	if (twin.Spec.NodeName == "" && p.ScaleUps.Set(twin, string(autoscaler.ScaleUpOf(e)), at.Time)) || changed {
		c.home.Queue.Add(p.PodKey(ns.Local, twin.Name))
	}
	if localPodOf(ns, e) == nil { // the pod was deleted meanwhile
		p.ForgetFindings(core.OriginUID(twin))
	}
}

// translateEvent returns the Event to create at home. known is false if e is about no cached twin. want is nil if such
// Events are not forwarded.
func (c *Controller) translateEvent(ns *core.RemoteNamespace, e *corev1.Event) (want *corev1.Event, known bool) {
	if e.InvolvedObject.Kind == core.PVCKind {
		if local := c.pvcs.LocalPVCOf(ns, e); local != nil {
			return translate.PersistentVolumeClaimEvent(e, local, ns.Env()), true
		}
	} else if local := localPodOf(ns, e); local != nil {
		return translate.Event(e, local, ns.PodEnv(local)), true
	}
	return nil, false
}

// exists reports whether the caches have the pod or PVC at home that ref names.
func (c *Controller) exists(p *core.Pair, ref corev1.ObjectReference) bool {
	if ref.Kind == core.PVCKind {
		pvc, ok := c.pvcs.PVC(ref.Namespace, ref.Name)
		return ok && pvc.UID == ref.UID
	}
	pod, ok := p.Pods.Get(ref.Namespace, ref.Name)
	return ok && pod.UID == ref.UID
}

// localPodOf returns the local pod whose twin an Event is about, or nil.
func localPodOf(ns *core.RemoteNamespace, e *corev1.Event) *corev1.Pod {
	twin, ok := ns.Twins.Get(ns.Remote, e.InvolvedObject.Name)
	if !ok || twin.UID != e.InvolvedObject.UID {
		return nil
	}
	local, ok := ns.Pair.Pods.Get(ns.Local, twin.Name)
	if !ok || local.UID != core.OriginUID(twin) {
		return nil
	}
	return local
}

// plan returns the next step for an Event from the history of its object.
func (c *Controller) plan(want *corev1.Event, now time.Time) (next eventStep, requeueAfter time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	history := c.histories[want.InvolvedObject.UID]
	if history == nil {
		history = newEventHistory(now)
		c.histories[want.InvolvedObject.UID] = history
	}
	return history.plan(want, c.startedAt, now)
}

func (c *Controller) record(want *corev1.Event, rec eventRecord) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if history := c.histories[want.InvolvedObject.UID]; history != nil {
		history.record(want.Name, rec)
	}
}

// Forget drops the history of a deleted pod or PVC. Its Events expire by themselves.
func (c *Controller) Forget(uid types.UID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.histories, uid)
}

// apply performs one step and records the result.
func (c *Controller) apply(ctx context.Context, want *corev1.Event, next eventStep, now time.Time) error {
	client := c.home.Config.Client.CoreV1().Events(want.Namespace)
	rec := eventRecord{state: eventRecorded}
	var have *corev1.Event
	var err error
	switch next {
	case eventGet:
		have, err = client.Get(ctx, want.Name, metav1.GetOptions{})
	case eventCreate:
		have, err = client.Create(ctx, want, metav1.CreateOptions{FieldManager: core.FieldManager})
		rec.writtenAt = now
	case eventPatch:
		var patch []byte
		if patch, err = countPatch(want); err == nil {
			have, err = client.Patch(ctx, want.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: core.FieldManager})
		}
		rec.writtenAt = now
	}
	switch {
	case err == nil:
		rec.count = have.Count
		rec.lastTimestamp = have.LastTimestamp.Time
	case apierrors.IsAlreadyExists(err):
		rec = eventRecord{state: eventExists}
	case apierrors.IsNotFound(err) && next != eventCreate: // the Event has expired
		rec = eventRecord{state: eventAbsent}
	default:
		return fmt.Errorf("%s event %s/%s: %w", next, want.Namespace, want.Name, err)
	}

	c.record(want, rec)
	return nil
}
