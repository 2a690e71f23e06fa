package pods

import (
	"hash/fnv"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// writeHistory records the last writes for each pod, so that none is repeated while the caches catch up, or because the
// peer rejects or reverts it. It is safe for concurrent use.
type writeHistory struct {
	mu   sync.Mutex
	pods map[core.Key]*podWrites // guarded by mu; until the local pod is deleted
}

func newWriteHistory() *writeHistory { return &writeHistory{pods: map[core.Key]*podWrites{}} }

// podWrites has the last write of each type for one pod, and what is known of its result.
type podWrites struct {
	lastStep appliedStep
	rejected rejectedTwin
	patches  map[string]sentPatch // by subresource of the twin
	result   resultState
}

// appliedStep identifies a performed step and the object versions that it was planned from.
type appliedStep struct {
	kind        core.StepKind
	patch       uint64 // hash
	local, twin string // UID and resourceVersion; empty if absent
	at          time.Time
}

// rejectedTwin is a twin that the provider has rejected.
type rejectedTwin struct {
	twin  *corev1.Pod
	until time.Time // when to retry
}

type sentPatch struct {
	patch string
	at    time.Time
}

func newAppliedStep(next step, local, twin *corev1.Pod, now time.Time) appliedStep {
	if next.kind == core.StepEvict { // the event of its status patch can arrive before that of the deletion
		return appliedStep{kind: next.kind, local: string(local.UID), at: now}
	}
	hash := fnv.New64a()
	_, _ = hash.Write(next.patch) // a hash never fails
	return appliedStep{kind: next.kind, patch: hash.Sum64(), local: version(local), twin: version(twin), at: now}
}

func version(pod *corev1.Pod) string {
	if pod == nil {
		return ""
	}
	return string(pod.UID) + "/" + pod.ResourceVersion
}

// get returns a copy of the record of a pod.
func (h *writeHistory) get(k core.Key) podWrites {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.pods[k]; p != nil {
		return *p
	}
	return podWrites{}
}

func (h *writeHistory) update(k core.Key, change func(*podWrites)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.pods[k] == nil {
		h.pods[k] = &podWrites{}
	}
	change(h.pods[k])
}

// forget drops the record of a deleted pod.
func (h *writeHistory) forget(k core.Key) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.pods, k)
}

// isDuplicate reports whether the same step was just performed from the same object versions. That happens when another
// event arrives before the watch reports our own write.
func (h *writeHistory) isDuplicate(k core.Key, current appliedStep) bool {
	last := h.get(k).lastStep
	recent := current.at.Sub(last.at) < core.ExpectationsTimeout
	last.at = current.at
	return recent && last == current
}

func (h *writeHistory) recordStep(k core.Key, current appliedStep) {
	h.update(k, func(p *podWrites) { p.lastStep = current })
}

// wasPatchSent reports whether the step is a patch that was sent within core.RejectedRetryInterval. The provider has
// then rejected or reverted it, and resending it at once would cause a hot loop.
func (h *writeHistory) wasPatchSent(k core.Key, next step, now time.Time) bool {
	if next.kind != core.StepPatch {
		return false
	}
	last, ok := h.get(k).patches[next.subresource]
	return ok && last.patch == string(next.patch) && now.Sub(last.at) < core.RejectedRetryInterval
}

// recordPatch records a patch that was applied or rejected. It ignores other steps.
func (h *writeHistory) recordPatch(k core.Key, next step, now time.Time) {
	if next.kind != core.StepPatch {
		return
	}
	h.update(k, func(p *podWrites) {
		p.patches = maps.Clone(p.patches) // get has shared the old map
		if p.patches == nil {
			p.patches = map[string]sentPatch{}
		}
		p.patches[next.subresource] = sentPatch{string(next.patch), now}
	})
}

// rejectionWait returns how long to wait before an identical twin is sent again. Without the wait, the status write
// that reports the rejection would trigger a retry at once. A changed twin does not wait.
func (h *writeHistory) rejectionWait(k core.Key, twin *corev1.Pod, now time.Time) time.Duration {
	last := h.get(k).rejected
	if left := last.until.Sub(now); left > 0 && apiequality.Semantic.DeepEqual(last.twin, twin) {
		return left
	}
	return 0
}

// recordRejection records a rejected twin and when to retry it. A nil twin clears the record.
func (h *writeHistory) recordRejection(k core.Key, twin *corev1.Pod, until time.Time) {
	h.update(k, func(p *podWrites) { p.rejected = rejectedTwin{twin, until} })
}
