package core

import (
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

var (
	reflectionDuration = metrics.NewHistogram(metrics.Spec{
		Name: "spillway_reflection_duration_seconds",
		Help: "Time from observing a change until the resulting write to the other cluster completes. Direction to_peer: from a local change " +
			"to the write of the twin; to_home: from a remote change to the write of the local status.",
		In: metrics.Controller, Labels: []string{"peer", "direction", "kind"},
	})
	podReadyDuration = metrics.NewHistogram(metrics.Spec{
		Name: "spillway_pod_ready_duration_seconds",
		Help: "Time from binding a pod to a virtual node until the pod is Ready at home for the first time.",
		In:   metrics.Controller, Labels: []string{"peer"}, Buckets: []float64{.25, .5, 1, 2, 3, 5, 10, 20, 30, 60, 120, 300, 600},
	})
	podSteps = metrics.NewCounter(metrics.Spec{
		Name: "spillway_pod_steps_total",
		Help: "Steps of the pod controller: none, create, patch, delete_twin, set_status, delete_local, hold, patch_local, evict. " +
			"Result done, failed (retried), refused by the provider, or put_off: deferred, because the peer is lost or has just rejected it.",
		In: metrics.Controller, Labels: []string{"peer", "step", "result"},
	})
	objectSteps = metrics.NewCounter(metrics.Spec{
		Name: "spillway_object_steps_total",
		Help: "Steps for objects that are copied to peers: none, create, patch, delete_twin, by kind. Result done, failed or refused.",
		In:   metrics.Controller, Labels: []string{"peer", "kind", "step", "result"},
	})
)

// Values of the result label.
const (
	resultDone     = "done"
	resultFailed   = "failed"
	resultRefused  = "refused"
	resultDeferred = "put_off"
)

// PairMetrics holds the metrics of one pair, so that the hot path needs no label lookup. The maps are immutable.
type PairMetrics struct {
	peer   string
	Steps  map[StepKind]*StepCounters
	ToPeer map[Kind]prometheus.Observer
	ToHome prometheus.Observer // pods only
	Ready  prometheus.Observer
}

// StepCounters counts one kind of step by result.
type StepCounters struct{ Done, Failed, Refused, Deferred prometheus.Counter }

func newPairMetrics(peer string) *PairMetrics {
	m := &PairMetrics{
		peer: peer, Steps: map[StepKind]*StepCounters{}, ToPeer: map[Kind]prometheus.Observer{},
		ToHome: reflectionDuration.WithLabelValues(peer, "to_home", string(KindPod)), Ready: podReadyDuration.WithLabelValues(peer),
	}
	for _, s := range []StepKind{StepNone, StepCreate, StepPatch, StepDeleteTwin, StepSetStatus, StepDeleteLocal, StepHold,
		StepPatchLocal, StepEvict} {
		steps := podSteps.MustCurryWith(prometheus.Labels{"peer": peer, "step": stepLabel(s)})
		m.Steps[s] = &StepCounters{steps.WithLabelValues(resultDone), steps.WithLabelValues(resultFailed),
			steps.WithLabelValues(resultRefused), steps.WithLabelValues(resultDeferred)}
	}

	for _, k := range []Kind{KindPod, KindConfigMap, KindSecret, KindService, KindEndpointSlice, KindNetworkPolicy,
		KindIngress, KindPDB, KindPVC} {
		m.ToPeer[k] = reflectionDuration.WithLabelValues(peer, "to_peer", string(k))
	}
	return m
}

// DeleteMetrics deletes all metric series of a peer.
func DeleteMetrics(peer string) {
	labels := prometheus.Labels{"peer": peer}
	for _, v := range []interface {
		DeletePartialMatch(prometheus.Labels) int
	}{reflectionDuration, podReadyDuration, podSteps, objectSteps} {
		v.DeletePartialMatch(labels)
	}
}

func stepLabel(s StepKind) string { return strings.ReplaceAll(string(s), " ", "_") }

// RecordPodStep counts an attempted step for a pod, and observes the latency of the change that caused it.
func (p *Pair) RecordPodStep(k Key, next StepKind, start time.Time, err error) {
	counts := p.Metrics.Steps[next]
	if err != nil {
		if _, refused := RejectionReason(err); refused {
			counts.Refused.Inc()
		} else {
			counts.Failed.Inc()
		}
		return
	}

	counts.Done.Inc()
	switch next {
	case StepCreate, StepPatch, StepDeleteTwin:
		p.Changes.observeWrite(k, SideHome, start, p.Metrics.ToPeer[KindPod])
	case StepSetStatus, StepDeleteLocal:
		p.Changes.observeWrite(k, SidePeer, start, p.Metrics.ToHome)
	}
}

// RecordObjectStep is RecordPodStep for other objects.
func (p *Pair) RecordObjectStep(k Key, next StepKind, start time.Time, err error) {
	result := resultDone
	if err != nil {
		result = resultFailed
		if _, refused := RejectionReason(err); refused {
			result = resultRefused
		}
	}

	objectSteps.WithLabelValues(p.Metrics.peer, string(k.Kind), stepLabel(next), result).Inc()
	switch {
	case err != nil:
	case next == StepNone:
		p.Changes.Discard(k)
	case p.Metrics.ToPeer[k.Kind] != nil:
		p.Changes.observeWrite(k, SideHome, start, p.Metrics.ToPeer[k.Kind])
	}
}

// Side is the cluster in which a change happened.
type Side int

// The sides of a pair.
const (
	SideHome Side = iota
	SidePeer
	numSides
)

// ChangeTracker measures the time from a change to the write that it causes. It keeps the earliest pending change of
// each object and side. A change during a reconcile belongs to the next reconcile.
type ChangeTracker struct {
	mu      sync.Mutex
	pending map[Key]changeTimes // guarded by mu
}

// changeTimes has the times of the pending changes that a reconcile has not read yet, and of those that it has. A zero
// time means no change.
type changeTimes struct{ unread, read [numSides]time.Time }

func newChangeTracker() *ChangeTracker { return &ChangeTracker{pending: map[Key]changeTimes{}} }

// RecordChange records that an object has changed.
func (c *ChangeTracker) RecordChange(k Key, at Side) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := c.pending[k]
	if seen.unread[at].IsZero() {
		seen.unread[at] = now
		c.pending[k] = seen
	}
}

// BeginReconcile marks all recorded changes as read. A change that an earlier reconcile left pending keeps its time.
func (c *ChangeTracker) BeginReconcile(k Key) {
	c.mu.Lock()
	defer c.mu.Unlock()

	seen, ok := c.pending[k]
	if !ok {
		return
	}

	for at, when := range seen.unread {
		if seen.read[at].IsZero() {
			seen.read[at] = when
		}
	}

	seen.unread = [numSides]time.Time{}
	c.pending[k] = seen
}

// observeWrite observes the latency of the pending change of one side. A reconcile can read a change before it is
// recorded; then start is used, unless it is zero.
func (c *ChangeTracker) observeWrite(k Key, at Side, start time.Time, latency prometheus.Observer) {
	c.mu.Lock()
	seen := c.pending[k]
	if since := seen.read[at]; !since.IsZero() {
		start = since
		seen.read[at] = time.Time{}
		c.storeLocked(k, seen)
	}
	c.mu.Unlock()

	if !start.IsZero() {
		latency.Observe(time.Since(start).Seconds())
	}
}

// Discard drops the changes that a reconcile has read, because they need no write.
func (c *ChangeTracker) Discard(k Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := c.pending[k]
	seen.read = [numSides]time.Time{}
	c.storeLocked(k, seen)
}

func (c *ChangeTracker) storeLocked(k Key, seen changeTimes) {
	if seen == (changeTimes{}) {
		delete(c.pending, k)
	} else {
		c.pending[k] = seen
	}
}

// Len returns the number of objects with pending changes.
func (c *ChangeTracker) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.pending)
}
