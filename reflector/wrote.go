package reflector

import (
	"hash/fnv"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
)

// expectationsTimeout is how long a write may take to appear in the caches. Until then, the write is not repeated.
const expectationsTimeout = 2 * time.Second

// expectations is what a pair remembers of its own writes, so that it makes none twice: neither while the first is on its way back to the caches, nor
// again and again when the peer refuses it, or somebody there undoes it. Safe for concurrent use.
type expectations struct {
	mu      sync.Mutex
	pods    map[key]*podWrites // guarded by mu; by local pod, until that is gone
	created map[key]time.Time  // guarded by mu; when the twins of objects were made, and tokens written, that the caches do not show yet
	// admissionResults are what the peer's admission has made of objects, an answer each.
	admissionResults map[key]any // guarded by mu
	// fallbackNames are the objects whose twin is to have its other name again.
	fallbackNames map[key]bool // guarded by mu
	// deniedUntil are what the peer does not give, and until when it is not asked again.
	deniedUntil map[string]time.Time // guarded by mu
}

// podWrites has the last write of each type for one pod.
type podWrites struct {
	lastStep appliedStep
	rejected rejectedTwin
	patches  map[string]sentPatch // by subresource of the twin

	statuses      int // that were written at home since statusesSince
	statusesSince time.Time
}

// appliedStep identifies a performed step and the object versions that it was planned from.
type appliedStep struct {
	kind        stepKind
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

func newExpectations() *expectations {
	return &expectations{pods: map[key]*podWrites{}, created: map[key]time.Time{}, admissionResults: map[key]any{}, fallbackNames: map[key]bool{}, deniedUntil: map[string]time.Time{}}
}

func newAppliedStep(next step, local, twin *corev1.Pod, now time.Time) appliedStep {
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
func (w *expectations) get(k key) podWrites {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.pods[k]; p != nil {
		return *p
	}
	return podWrites{}
}

func (w *expectations) update(k key, change func(*podWrites)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pods[k] == nil {
		w.pods[k] = &podWrites{}
	}
	change(w.pods[k])
}

// forget drops the record of a deleted pod.
func (w *expectations) forget(k key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.pods, k)
}

// isDuplicate reports whether the same step was just performed from the same object versions. That happens when another
// event arrives before the watch reports our own write.
func (w *expectations) isDuplicate(k key, current appliedStep) bool {
	last := w.get(k).lastStep
	recent := current.at.Sub(last.at) < expectationsTimeout
	last.at = current.at
	return recent && last == current
}

func (w *expectations) recordStep(k key, current appliedStep) {
	w.update(k, func(p *podWrites) { p.lastStep = current })
}

// wasPatchSent reports whether the step is a patch that was sent within core.RejectedRetryInterval. The provider has
// then rejected or reverted it, and resending it at once would cause a hot loop.
func (w *expectations) wasPatchSent(k key, next step, now time.Time) bool {
	if next.kind != stepPatch {
		return false
	}
	last, ok := w.get(k).patches[next.subresource]
	return ok && last.patch == string(next.patch) && now.Sub(last.at) < rejectedRetryInterval
}

// recordPatch records a patch that was applied or rejected. It ignores other steps.
func (w *expectations) recordPatch(k key, next step, now time.Time) {
	if next.kind != stepPatch {
		return
	}
	w.update(k, func(p *podWrites) {
		p.patches = maps.Clone(p.patches) // get has shared the old map
		if p.patches == nil {
			p.patches = map[string]sentPatch{}
		}
		p.patches[next.subresource] = sentPatch{string(next.patch), now}
	})
}

// rejectionWait returns how long to wait before an identical twin is sent again. Without the wait, the status write
// that reports the rejection would trigger a retry at once. A changed twin does not wait.
func (w *expectations) rejectionWait(k key, twin *corev1.Pod, now time.Time) time.Duration {
	last := w.get(k).rejected
	if left := last.until.Sub(now); left > 0 && apiequality.Semantic.DeepEqual(last.twin, twin) {
		return left
	}
	return 0
}

// maxStatusWritesPerMinute is how many statuses of one pod are written at home in a minute. A kubelet writes ten for a pod that starts; only a peer that
// means harm, or is broken, has more to say.
const maxStatusWritesPerMinute = 60

// tooManyStatuses counts the status that is to be written, or says how long it waits.
func (w *expectations) tooManyStatuses(k key, now time.Time) (wait time.Duration) {
	w.update(k, func(p *podWrites) {
		if now.Sub(p.statusesSince) >= time.Minute {
			p.statuses, p.statusesSince = 0, now
		}
		if p.statuses >= maxStatusWritesPerMinute {
			wait = p.statusesSince.Add(time.Minute).Sub(now)
			return
		}
		p.statuses++
	})
	return wait
}

// wasRejected reports whether an identical twin was rejected in the last attempt.
func (w *expectations) wasRejected(k key, twin *corev1.Pod) bool {
	return apiequality.Semantic.DeepEqual(w.get(k).rejected.twin, twin)
}

// recordRejection records a rejected twin and when to retry it. A nil twin clears the record.
func (w *expectations) recordRejection(k key, twin *corev1.Pod, until time.Time) {
	w.update(k, func(p *podWrites) { p.rejected = rejectedTwin{twin, until} })
}

// expectCreate records that a copy was created and is not cached yet.
func (w *expectations) expectCreate(k key, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.created[k] = now
}

// isCreatePending reports whether a copy was created within expectationsTimeout.
func (w *expectations) isCreatePending(k key, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, ok := w.created[k]
	return ok && now.Sub(at) < expectationsTimeout
}

// clearCreate drops the expectation of a create.
func (w *expectations) clearCreate(k key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.created, k)
}

// setAdmissionResult records how the peer's admission has changed an object, or nil if it has not.
func (w *expectations) setAdmissionResult(k key, result any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if result == nil {
		delete(w.admissionResults, k)
		return
	}
	w.admissionResults[k] = result
}

func (w *expectations) admissionResult(k key) any {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.admissionResults[k]
}

// setFallbackName keeps the fallback name while a copy is recreated, because running pods reference it.
func (w *expectations) setFallbackName(k key, use bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if use {
		w.fallbackNames[k] = true
	} else {
		delete(w.fallbackNames, k)
	}
}

func (w *expectations) usesFallbackName(k key) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fallbackNames[k]
}

// denialTTL is how long a value that the peer has denied is not requested again.
const denialTTL = time.Hour

func (w *expectations) deny(scope string, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deniedUntil[scope] = now.Add(denialTTL)
}

func (w *expectations) isDenied(scope string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return now.Before(w.deniedUntil[scope])
}
