package placer

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Default Event reasons, for a Decision without one.
const (
	reasonOverflowed    = "Overflowed"
	reasonNoPeerHasRoom = "NoPeerHasRoom"
)

const (
	// maxConcurrentWrites is how many pods are patched or bound at a time.
	maxConcurrentWrites = 16
	// minWriteBudget is how long a pass starts writes, so that a new pod does not wait for the end of a large wave. If the
	// pause between passes is longer, so is the budget.
	minWriteBudget = 250 * time.Millisecond
	// minWaitEventDelay and maxWaitEventDelay bound the backoff between the Events of a waiting pod. Its message has
	// numbers that may change in every pass, for all pods of a wave at once.
	minWaitEventDelay = 10 * time.Second
	maxWaitEventDelay = 5 * time.Minute
)

// waitEvent is the last Event of a waiting pod.
type waitEvent struct {
	message string
	at      time.Time
	delay   time.Duration // before the next one
}

// podWrite is a decision that needs a write, and its result.
type podWrite struct {
	placement.Decision
	group types.NamespacedName // zero for a single pod
	turn  int                  // the position among the writes of its policy

	written *corev1.Pod // nil if the pod was not written
	err     error
}

// sortDecisions separates the decisions that write a pod from those that move one, and reports the pods that wait.
func (b *burstController) sortDecisions(decisions []placement.Decision, w *requeue) (writes, returns []placement.Decision) {
	for _, d := range decisions {
		if b.shouldSkip(d.Pod, w) {
			continue
		}

		d.Message = capitalize(d.Message)
		switch d.Action {
		case placement.Overflow, placement.Admit, placement.Bind, placement.Follow, placement.Replace, placement.Preempt:
			writes = append(writes, d)
		case placement.TakeBack:
			if _, requested := d.Pod.Annotations[v1alpha1.AnnotationTakeBack]; !requested {
				writes = append(writes, d)
			}
		case placement.Wait:
			b.reportWait(d, w)
		case placement.ComeHome, placement.Leave:
			if !b.cfg.isLeaving(d.Peer) {
				returns = append(returns, d)
			}
		}
	}

	return writes, returns
}

// isLeaving reports whether a peer is being removed. Package evacuation then moves its pods, and a second loop could
// stop another pod of the same workload at the same moment.
func (c *Config) isLeaving(peer string) bool {
	if c.Borrows == nil {
		return false
	}
	borrows, known := c.Borrows(peer)
	return known && !borrows
}

// capitalize converts the first letter to upper case, because the message is also appended to other sentences.
func capitalize(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// shouldSkip reports whether a pod has a pending write, or is backing off after a failed one.
func (b *burstController) shouldSkip(pod *corev1.Pod, w *requeue) bool {
	_, pending := b.expectations[pod.UID]
	if pending {
		w.after(pollInterval) // the change that the caches lack may trigger no pass
	}
	at, backingOff := b.retryAt[pod.UID]
	w.at(at)
	return pending || backingOff
}

// reportWait records an Event that explains why a pod waits, unless the message is unchanged. The first change is
// reported at once, later ones with backoff.
func (b *burstController) reportWait(d placement.Decision, w *requeue) {
	last, reported := b.waitEvents[d.Pod.UID]
	if last.message == d.Message {
		return
	}
	if due := last.at.Add(last.delay); w.now.Before(due) {
		w.at(due)
		return
	}

	next := waitEvent{message: d.Message, at: w.now}
	if reported {
		next.delay = min(max(2*last.delay, minWaitEventDelay), maxWaitEventDelay)
	}

	b.waitEvents[d.Pod.UID] = next
	decisionsTotal.WithLabelValues("wait", "").Inc()
	kind := corev1.EventTypeWarning
	if d.Reason == placement.ReasonWaitingForTransfer {
		kind = corev1.EventTypeNormal // part of every transfer
	}
	b.cfg.Events.Event(d.Pod, kind, cmp.Or(d.Reason, reasonNoPeerHasRoom), d.Message)
}

// interleave orders decisions so that policies take turns. Those of one policy keep their order. Pods without a burst
// policy take turns by namespace.
func (g *burstInput) interleave(decisions []placement.Decision) []podWrite {
	if len(decisions) == 0 {
		return nil
	}

	pods := make(map[types.UID]*placement.Pod, len(g.input.Pods))
	for i := range g.input.Pods {
		pods[g.input.Pods[i].UID] = &g.input.Pods[i]
	}

	type queue struct {
		namespace string
		policy    int
	}

	turns := map[queue]int{}
	writes := make([]podWrite, len(decisions))
	for i, d := range decisions {
		pod := pods[d.Pod.UID]
		q := queue{pod.Namespace, pod.Policy}
		writes[i] = podWrite{Decision: d, turn: turns[q]}
		turns[q]++
		if pod.Group != "" {
			writes[i].group = types.NamespacedName{Namespace: pod.Namespace, Name: pod.Group}
		}
	}

	slices.SortStableFunc(writes, func(a, b podWrite) int { return cmp.Compare(a.turn, b.turn) })
	return writes
}

// writeAll starts writes in order until the budget is spent, and reports whether it started all. It completes every
// group that it has begun, so that no other pod can take the capacity of the remaining members.
func (b *burstController) writeAll(ctx context.Context, writes []podWrite, budget time.Duration, w *requeue) (all bool) {
	var wg sync.WaitGroup
	var started []*podWrite
	start := b.cfg.Clock.Now()
	slots := make(chan struct{}, maxConcurrentWrites)
	begun := map[types.NamespacedName]bool{}
	for i := range writes {
		write := &writes[i]
		slots <- struct{}{}
		if ctx.Err() != nil || (b.cfg.Clock.Since(start) >= budget && !begun[write.group]) {
			<-slots
			continue
		}

		started = append(started, write)
		begun[write.group] = write.group.Name != ""
		wg.Go(func() {
			write.written, write.err = b.write(ctx, write.Decision, w.now)
			<-slots
		})
	}

	wg.Wait()
	for _, write := range started {
		switch {
		case write.err != nil:
			b.recordFailure(ctx, write.Pod, "pod not placed", write.err, w)
		case write.written != nil:
			b.expect(write.Pod, write.written)
			b.report(write.Decision)
		}
	}

	return len(started) == len(writes)
}

// write applies a decision unless the pod has changed since, and returns the new pod. It is safe for concurrent use.
func (b *burstController) write(ctx context.Context, d placement.Decision, now time.Time) (*corev1.Pod, error) {
	var change podPatch
	switch d.Action {
	case placement.Bind:
		return b.bind(ctx, d)
	case placement.Replace, placement.Preempt:
		step := removal.Step{Pod: d.Pod, Method: removal.Evict, IfUnchanged: d.Action == placement.Replace}
		return d.Pod, eviction.Remove(ctx, b.cfg.Client, step)
	case placement.Admit:
		change = admitPatch(d)
	case placement.Follow:
		change = followPatch(d)
	case placement.TakeBack:
		change = takeBackPatch(d)
	default:
		change = overflowPatch(d, now)
	}

	change.Metadata.UID = d.Pod.UID
	change.Metadata.ResourceVersion = d.Pod.ResourceVersion
	body, err := json.Marshal(change)
	if err != nil {
		return nil, err
	}

	pod, err := b.cfg.Client.CoreV1().Pods(d.Pod.Namespace).Patch(ctx, d.Pod.Name, types.MergePatchType, body,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil {
		return nil, err
	}

	trimPod(pod)
	return pod, nil
}

// report counts an applied decision and records its Event. Admit is the usual case, so it has an Event only if the pod
// is kept at home. The reflector records the Event of a TakeBack, once it is certain.
func (b *burstController) report(d placement.Decision) {
	switch d.Action {
	case placement.Admit:
		decisionsTotal.WithLabelValues("admit", d.Peer).Inc()
		if d.Reason == placement.ReasonKeptAtHome {
			b.cfg.Events.Event(d.Pod, corev1.EventTypeWarning, d.Reason, d.Message)
		}
	case placement.Overflow:
		decisionsTotal.WithLabelValues("overflow", d.Peer).Inc()
		b.cfg.Events.Event(d.Pod, corev1.EventTypeNormal, cmp.Or(d.Reason, reasonOverflowed), d.Message)
	case placement.Bind:
		decisionsTotal.WithLabelValues("bind", d.Peer).Inc()
		b.cfg.Events.Event(d.Pod, corev1.EventTypeNormal, d.Reason, d.Message)
	case placement.Follow:
		decisionsTotal.WithLabelValues("admit", d.Peer).Inc()
		b.cfg.Events.Event(d.Pod, corev1.EventTypeNormal, d.Reason, d.Message)
	case placement.Replace:
		b.cfg.Events.Event(d.Pod, corev1.EventTypeNormal, d.Reason, d.Message)
	case placement.Preempt:
		decisionsTotal.WithLabelValues("preempt", d.Peer).Inc()
		b.cfg.Events.Event(d.Pod, corev1.EventTypeNormal, d.Reason, d.Message)
	case placement.TakeBack:
		decisionsTotal.WithLabelValues("take_back", d.Peer).Inc()
	}
}

// expect leaves a pod alone until the caches show a newer version. assumed may be nil.
func (b *burstController) expect(pod, assumed *corev1.Pod) {
	b.expectations[pod.UID] = expectation{
		resourceVersion: pod.ResourceVersion, expires: b.cfg.Clock.Now().Add(expectationsTimeout), assumed: assumed,
	}
}

// expectMove holds all moves back until the caches show that of a pod.
func (b *burstController) expectMove(pod *corev1.Pod) {
	b.expectations[pod.UID] = expectation{resourceVersion: pod.ResourceVersion, expires: b.cfg.Clock.Now().Add(movesTimeout), move: true}
}

// recordFailure schedules the pass that decides again for a pod whose write has failed.
func (b *burstController) recordFailure(ctx context.Context, pod *corev1.Pod, failure string, err error, w *requeue) {
	switch {
	case apierrors.IsNotFound(err):
	case apierrors.IsConflict(err):
		b.expect(pod, nil)
		w.after(batchDelay) // the conflicting change may trigger no pass
	case ctx.Err() == nil:
		b.retryAt[pod.UID] = b.cfg.Clock.Now().Add(failedRetryDelay)
		w.at(b.retryAt[pod.UID])
		b.cfg.Log.Warn(failure, zap.String("namespace", pod.Namespace), zap.String("name", pod.Name), zap.Error(err))
	}
}
