package reflector

import (
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/metrics"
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
		Help: "Steps of the pod controller: none, create, patch, delete_twin, set_status, delete_local, hold, evict. Result done, failed (retried), " +
			"refused by the provider, or put_off: deferred, because the peer is lost or has just rejected it.",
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

// pairMetrics holds the metrics of one pair, so that the hot path needs no label lookup. The maps are immutable.
type pairMetrics struct {
	peer   string
	steps  map[stepKind]*stepCounters
	toPeer map[kind]prometheus.Observer
	toHome prometheus.Observer // pods only
	ready  prometheus.Observer
}

// stepCounters counts one kind of step by result.
type stepCounters struct{ done, failed, refused, deferred prometheus.Counter }

func newPairMetrics(peer string) *pairMetrics {
	m := &pairMetrics{
		peer: peer, steps: map[stepKind]*stepCounters{}, toPeer: map[kind]prometheus.Observer{},
		toHome: reflectionDuration.WithLabelValues(peer, "to_home", string(kindPod)), ready: podReadyDuration.WithLabelValues(peer),
	}
	for _, s := range []stepKind{stepNone, stepCreate, stepPatch, stepDeleteTwin, stepSetStatus, stepDeleteLocal, stepHold, stepEvict} {
		steps := podSteps.MustCurryWith(prometheus.Labels{"peer": peer, "step": stepLabel(s)})
		m.steps[s] = &stepCounters{steps.WithLabelValues(resultDone), steps.WithLabelValues(resultFailed), steps.WithLabelValues(resultRefused), steps.WithLabelValues(resultDeferred)}
	}
	for _, k := range []kind{kindPod, kindConfigMap, kindSecret, kindService, kindEndpointSlice, kindNetworkPolicy, kindIngress, kindPDB, kindPVC} {
		m.toPeer[k] = reflectionDuration.WithLabelValues(peer, "to_peer", string(k))
	}
	return m
}

// PeerGone ends what is measured of a peer, because it is no peer any more.
func PeerGone(peer string) {
	labels := prometheus.Labels{"peer": peer}
	for _, v := range []interface {
		DeletePartialMatch(prometheus.Labels) int
	}{reflectionDuration, podReadyDuration, podSteps, objectSteps} {
		v.DeletePartialMatch(labels)
	}
}

func stepLabel(s stepKind) string { return strings.ReplaceAll(string(s), " ", "_") }

// changeReadTime returns the fallback start time for the latency of a step, used if no handler has recorded the change
// yet. It is zero for local writes that no remote change has caused, because there is no twin or the peer is lost.
func (p *Pair) changeReadTime(next step, twin *corev1.Pod, now time.Time) time.Time {
	if !next.needsPeer() && p.isLost() || next.kind == stepSetStatus && twin == nil {
		return time.Time{}
	}
	return now
}

// recordPodStep counts an attempted step for a pod, and observes the latency of the change that caused it.
func (p *Pair) recordPodStep(k key, next step, start time.Time, err error) {
	counts := p.metrics.steps[next.kind]
	if err != nil {
		if _, refused := rejectionReason(err); refused {
			counts.refused.Inc()
		} else {
			counts.failed.Inc()
		}
		return
	}
	counts.done.Inc()
	switch next.kind {
	case stepCreate, stepPatch, stepDeleteTwin:
		p.changes.observeWrite(k, sideHome, start, p.metrics.toPeer[kindPod])
	case stepSetStatus, stepDeleteLocal:
		p.changes.observeWrite(k, sidePeer, start, p.metrics.toHome)
	}
}

// recordObjectStep is recordPodStep for other objects.
func (p *Pair) recordObjectStep(k key, next stepKind, start time.Time, err error) {
	result := resultDone
	if err != nil {
		result = resultFailed
		if _, refused := rejectionReason(err); refused {
			result = resultRefused
		}
	}
	objectSteps.WithLabelValues(p.metrics.peer, string(k.kind), stepLabel(next), result).Inc()
	switch {
	case err != nil:
	case next == stepNone:
		p.changes.discard(k)
	case p.metrics.toPeer[k.kind] != nil:
		p.changes.observeWrite(k, sideHome, start, p.metrics.toPeer[k.kind])
	}
}

// side is the cluster in which a change happened.
type side int

const (
	sideHome side = iota
	sidePeer
	numSides
)

// changeTracker measures the time from a change to the write that it causes. It keeps the earliest pending change of
// each object and side. A change during a reconcile belongs to the next reconcile.
type changeTracker struct {
	mu      sync.Mutex
	pending map[key]changeTimes // guarded by mu
}

// changeTimes has the times of the pending changes that a reconcile has not read yet, and of those that it has. A zero
// time means no change.
type changeTimes struct{ unread, read [numSides]time.Time }

func newChangeTracker() *changeTracker { return &changeTracker{pending: map[key]changeTimes{}} }

// recordChange records that an object has changed.
func (c *changeTracker) recordChange(k key, at side) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := c.pending[k]
	if seen.unread[at].IsZero() {
		seen.unread[at] = now
		c.pending[k] = seen
	}
}

// beginReconcile marks all recorded changes as read. A change that an earlier reconcile left pending keeps its time.
func (c *changeTracker) beginReconcile(k key) {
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
func (c *changeTracker) observeWrite(k key, at side, start time.Time, latency prometheus.Observer) {
	c.mu.Lock()
	seen := c.pending[k]
	if since := seen.read[at]; !since.IsZero() {
		start, seen.read[at] = since, time.Time{}
		c.storeLocked(k, seen)
	}
	c.mu.Unlock()
	if !start.IsZero() {
		latency.Observe(time.Since(start).Seconds())
	}
}

// discard drops the changes that a reconcile has read, because they need no write.
func (c *changeTracker) discard(k key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := c.pending[k]
	seen.read = [numSides]time.Time{}
	c.storeLocked(k, seen)
}

func (c *changeTracker) storeLocked(k key, seen changeTimes) {
	if seen == (changeTimes{}) {
		delete(c.pending, k)
	} else {
		c.pending[k] = seen
	}
}
