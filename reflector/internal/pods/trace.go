package pods

import (
	"context"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/tracing"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// timestampResolution is the uncertainty of API timestamps, which are whole seconds. Within it, the time of observation
// is more exact.
const timestampResolution = 2 * time.Second

// startupTrace follows a pod from its binding until it is Ready at home for the first time.
type startupTrace struct {
	bound     time.Time // when the pod was bound to the virtual node
	requested bool      // the create request was sent, and neither its response nor the watch has shown the twin yet
	created   time.Time // when the twin was created
	scheduled time.Time // when the twin was first seen on a node of the peer
	ready     time.Time // when the twin was first seen Ready
	span      *tracing.Span
}

// startupTraces tracks the pods that are starting, until they are Ready, terminal or deleted. The watches and the
// worker observe the same changes in any order, and the first to see a change records it.
type startupTraces struct {
	pair   *core.Pair
	tracer *tracing.Tracer

	mu     sync.Mutex
	active map[types.UID]*startupTrace // guarded by mu; by local pod UID
}

func newStartupTraces(p *core.Pair) *startupTraces {
	return &startupTraces{pair: p, tracer: tracing.Current(), active: map[types.UID]*startupTrace{}}
}

// begin starts the trace of a new local pod.
func (t *startupTraces) begin(local *corev1.Pod) {
	if core.HasStarted(local) || podstatus.IsTerminal(local) || local.DeletionTimestamp != nil {
		return
	}

	now := time.Now()
	bound := boundAt(local, now)
	t.mu.Lock()
	defer t.mu.Unlock()

	if cached, ok := t.pair.Pods.Get(local.Namespace, local.Name); !ok || cached.UID != local.UID || t.active[local.UID] != nil {
		return // the trace of a deleted pod would never end
	}
	t.active[local.UID] = &startupTrace{bound: bound, span: t.startSpan(local, bound)}
}

// startSpan returns the root span of a pod, or nil if the pod is not traced.
func (t *startupTraces) startSpan(local *corev1.Pod, bound time.Time) *tracing.Span {
	if t.tracer == nil {
		return nil
	}

	ctx := t.pair.RunContext()
	if ctx == nil {
		return nil
	}

	return t.tracer.Begin(ctx, string(local.UID), "offload pod", bound,
		tracing.String("k8s.pod.name", local.Name), tracing.String("k8s.namespace.name", local.Namespace),
		tracing.String("k8s.pod.uid", string(local.UID)), tracing.String("k8s.node.name", local.Spec.NodeName),
		tracing.String("spillway.peer", t.pair.Config.Peer))
}

// boundAt returns when a pod was bound. That is now, unless its PodScheduled condition is clearly older.
func boundAt(local *corev1.Pod, now time.Time) time.Time {
	if c := podstatus.Condition(local, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionTrue &&
		now.Sub(c.LastTransitionTime.Time) > timestampResolution {
		return c.LastTransitionTime.Time
	}
	return now
}

// withSpan returns a context whose API requests become children of the pod's span.
func (t *startupTraces) withSpan(ctx context.Context, local *corev1.Pod) context.Context {
	if t.tracer == nil {
		return ctx
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if trace := t.active[local.UID]; trace != nil {
		return trace.span.Context(ctx)
	}
	return ctx
}

// onCreateRequested is called before the request to create the twin. Recreating a twin starts no trace.
func (t *startupTraces) onCreateRequested(local *corev1.Pod, recreate bool) {
	if !recreate {
		t.begin(local)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if trace := t.active[local.UID]; trace != nil {
		trace.requested = true
	}
}

// onCreated is called after the provider has accepted the twin.
func (t *startupTraces) onCreated(local types.UID, namespace string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if trace := t.active[local]; trace != nil {
		trace.markCreated(namespace, time.Now())
	}
}

// onTwinChange is called when a twin is added or updated.
func (t *startupTraces) onTwinChange(twin *corev1.Pod) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if trace := t.active[core.OriginUID(twin)]; trace != nil {
		trace.advance(twin, time.Now())
	}
}

// markCreated records the span that ends when the twin exists.
func (t *startupTrace) markCreated(namespace string, now time.Time) {
	if t.requested {
		t.requested = false
		t.created = now
		t.span.AddChild("create twin", t.bound, now, tracing.String("spillway.remote.namespace", namespace))
	}
}

// advance records the spans of the phases that a twin has completed.
func (t *startupTrace) advance(twin *corev1.Pod, now time.Time) {
	t.markCreated(twin.Namespace, now)
	if t.scheduled.IsZero() && twin.Spec.NodeName != "" {
		t.scheduled = now
		t.span.AddChild("schedule at peer", t.created, now, tracing.String("spillway.remote.node", twin.Spec.NodeName))
	}
	if t.ready.IsZero() && podstatus.IsReady(twin) {
		t.ready = now
		t.span.AddChild("start containers", t.scheduled, now)
	}
}

// onStatusWritten is called after the status of a twin, which may be nil, was written to its local pod.
func (t *startupTraces) onStatusWritten(local, twin *corev1.Pod) {
	if twin == nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	trace := t.active[local.UID]
	now := time.Now()
	if trace == nil {
		return
	}

	trace.advance(twin, now)
	switch {
	case podstatus.IsTerminal(twin):
		trace.span.AddChild("report", trace.ready, now)
		trace.span.AddEvent("ended", now, tracing.String("k8s.pod.phase", string(twin.Status.Phase)))
	case !podstatus.IsReady(twin):
		return // even if the watch has already seen a later version that is Ready
	default:
		trace.span.AddChild("report", trace.ready, now)
		t.pair.Metrics.Ready.Observe(now.Sub(trace.bound).Seconds())
	}

	trace.span.End(now)
	delete(t.active, local.UID)
}

// traceStepStart records the start of a step, and returns the context for its requests.
func (c *Controller) traceStepStart(ctx context.Context, next step, local *corev1.Pod) context.Context {
	if next.kind == core.StepCreate {
		c.traces.onCreateRequested(local, c.twinDeletion(local.UID).message != "")
	}
	return c.traces.withSpan(ctx, local)
}

// traceStepDone records a successful step.
func (c *Controller) traceStepDone(next step, local, twin *corev1.Pod) {
	switch next.kind {
	case core.StepCreate:
		c.traces.onCreated(local.UID, next.twin.Namespace)
	case core.StepSetStatus:
		c.traces.onStatusWritten(local, twin)
	}
}

// abort ends the trace of a deleted pod.
func (t *startupTraces) abort(local types.UID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if trace := t.active[local]; trace != nil {
		trace.span.Fail(time.Now(), "the pod was deleted before it was Ready")
		delete(t.active, local)
	}
}

// StartingPods returns the number of pods whose startup is being timed.
func (c *Controller) StartingPods() int {
	c.traces.mu.Lock()
	defer c.traces.mu.Unlock()
	return len(c.traces.active)
}
