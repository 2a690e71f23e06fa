package reflector

import (
	"context"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// placeless is how long a pod that lost its place at the peer waits for another one there. What a provider does in passing, such as a
	// node that starts again or a rollout that needs room for a moment, is over by then; and a pod of a home node that is lost waits ten
	// times as long.
	placeless = 30 * time.Second
	// reasonPlaceLost is that of the Event on a pod that is removed for want of a place, and reasonNodeLeft that on one whose node at the
	// provider has a taint that it does not tolerate, or no longer: that of a dead node, for example.
	reasonPlaceLost, reasonNodeLeft = "PlaceLost", "NodeTaintedAtProvider"
	// reasonAgain is that of the Event on a pod whose twin the provider has ended, and which has another.
	reasonAgain = "MadeAgain"
	// byTaint is the reason that Kubernetes gives when it deletes pods from such a node (pkg/controller/tainteviction).
	byTaint = "DeletionByTaintManager"
)

// away keeps since when pods have had no place at the peer, as far as this process has seen: the clock of the peer may be another. The
// zero value is ready.
type away struct {
	mu    sync.Mutex
	since map[types.UID]time.Time // guarded by mu; by the UID of the local pod
}

// from says since when a pod has had no place; is says whether it has none now.
func (a *away) from(pod types.UID, is bool, now time.Time) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	since, known := a.since[pod]
	switch {
	case !is:
		delete(a.since, pod)
	case !known:
		if a.since == nil {
			a.since = map[types.UID]time.Time{}
		}
		a.since[pod], since = now, now
	}
	return since
}

// displaced says that the provider has taken the twin of a pod away, and has no place for another: its scheduler finds none, or its quota
// allows none.
func displaced(local, twin *corev1.Pod, twinSeenGone bool) bool {
	if twin == nil {
		refused := translate.Condition(local.Status.Conditions, v1alpha1.PodConditionOffloaded)
		return twinSeenGone && refused != nil && refused.Reason == reasonRefused
	}
	placed := translate.Condition(twin.Status.Conditions, corev1.PodScheduled)
	return twin.Annotations[v1alpha1.AnnotationRescheduleCount] != "" && twin.DeletionTimestamp == nil && twin.Spec.NodeName == "" &&
		placed != nil && placed.Status == corev1.ConditionFalse && placed.Reason == corev1.PodReasonUnschedulable
}

// replaceable says whether another pod may find a place elsewhere: a controller makes one, no volume draws it to the same peer, and no
// Migration sends it there.
func replaceable(local *corev1.Pod) bool {
	_, placed := local.Annotations[v1alpha1.AnnotationPlacement]
	_, sent := local.Annotations[v1alpha1.AnnotationBurst]
	return metav1.GetControllerOfNoCopy(local) != nil && len(translate.Claims(&local.Spec)) == 0 && (sent || !placed)
}

// leaveIn is how long a pod goes on waiting for a place at the peer before it is removed, so that its controller makes another: below
// zero when it has waited, zero when it has a place, or stays.
func (p *Pair) leaveIn(local, twin *corev1.Pod, env planEnv) time.Duration {
	may := !env.peerLost && local.DeletionTimestamp == nil
	is := may && displaced(local, twin, env.twinSeenGone) && replaceable(local)
	since := p.away.from(local.UID, is, env.now)
	switch {
	case may && twin == nil && p.isUnwelcome(local):
		return -1 // the peer was asked twice
	case !is:
		return 0
	}
	if left := since.Add(placeless).Sub(env.now); left > 0 {
		return left
	}
	return -1
}

// leave removes a pod that has no place at the peer, or that it refuses for good.
func leave(node string, twinSeenGone bool) step {
	if !twinSeenGone {
		return step{kind: stepEvict, reason: reasonUnwelcome, message: fmt.Sprintf(
			"%s refuses this pod for what it is: its controller makes another, which runs elsewhere", node)}
	}
	return step{kind: stepEvict, reason: reasonPlaceLost, message: fmt.Sprintf(
		"%s ended this pod and has had no room for it for %s: its controller makes another, which may run anywhere that its policy allows", node, placeless)}
}

// tainted says that a pod would be gone from its node if that were one of home, and another be made: Kubernetes does not wait for the end of
// its containers, which a dead node never tells. A pod without controller stays, and is made again when its twin has ended.
func tainted(local, twin *corev1.Pod) bool {
	target := translate.Condition(twin.Status.Conditions, corev1.DisruptionTarget)
	return twin.DeletionTimestamp != nil && target != nil && target.Status == corev1.ConditionTrue && target.Reason == byTaint &&
		metav1.GetControllerOfNoCopy(local) != nil
}

// leaveTainted deletes a pod as Kubernetes does, whatever the budgets say. Its object stays until its twin is gone, so that one of a
// StatefulSet never runs twice.
func leaveTainted(node string) step {
	return step{kind: stepEvict, force: true, reason: reasonNodeLeft, message: fmt.Sprintf(
		"the node of %s that this pod is on does not answer, or is to be emptied: its controller makes another pod", node)}
}

// evict asks for the end of a local pod, so that the budgets of home hold. One that they hold back is asked for again.
func (p *Pair) evict(ctx context.Context, local *corev1.Pod, todo step) error {
	only := metav1.NewUIDPreconditions(string(local.UID))
	ask := func() error { return eviction.Ask(ctx, p.home.cfg.Client, local, only) }
	if todo.force {
		ask = func() error {
			return p.home.cfg.Client.CoreV1().Pods(local.Namespace).Delete(ctx, local.Name, metav1.DeleteOptions{Preconditions: only})
		}
	}
	err := ask()
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("evict pod %s/%s: %w", local.Namespace, local.Name, err)
	}
	p.home.cfg.Events.Event(local, corev1.EventTypeWarning, todo.reason, todo.message)
	return nil
}
