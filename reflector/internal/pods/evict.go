package pods

import (
	"context"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// RescheduleTimeout is how long a displaced pod waits for the provider to schedule it again. It outlasts a node
	// restart or a rollout at the provider, and is a tenth of what a pod on an unreachable real node waits. In a growing
	// pool, StartsWithin is added.
	RescheduleTimeout = 30 * time.Second
	// reasonPlaceLost is the Event reason for a pod that is evicted after RescheduleTimeout.
	reasonPlaceLost = "PlaceLost"
	// reasonTwinRecreated is the Event reason for a pod whose twin was deleted by the provider and created again.
	reasonTwinRecreated = "MadeAgain"
	// poolRemovedMessage explains core.ReasonPoolRemoved.
	poolRemovedMessage = "its pool is no longer offered or borrowed, and takes no new pods"
)

// podTimers records since when pods are in some state. It uses the local clock, because the peer's may differ. The zero
// value is ready to use.
type podTimers struct {
	mu    sync.Mutex
	since map[types.UID]time.Time // guarded by mu; by local pod UID
}

// observe records whether a pod is in the state now, and returns since when it has been.
func (t *podTimers) observe(pod types.UID, inState bool, now time.Time) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()

	since, known := t.since[pod]
	switch {
	case !inState:
		delete(t.since, pod)
	case !known:
		if t.since == nil {
			t.since = map[types.UID]time.Time{}
		}
		t.since[pod] = now
		since = now
	}

	return since
}

// isDisplaced reports whether the provider has deleted a pod's twin and has no capacity for a new one: the new twin is
// unschedulable or was rejected.
func isDisplaced(local, twin *corev1.Pod, twinSeenGone bool) bool {
	if twin == nil {
		offloaded := podstatus.Condition(local, v1alpha1.PodConditionOffloaded)
		return twinSeenGone && offloaded != nil && offloaded.Reason == v1alpha1.ReasonTwinRefused
	}
	scheduled := podstatus.Condition(twin, corev1.PodScheduled)
	return twin.Annotations[v1alpha1.AnnotationRescheduleCount] != "" && twin.DeletionTimestamp == nil && twin.Spec.NodeName == "" &&
		scheduled != nil && scheduled.Status == corev1.ConditionFalse && scheduled.Reason == corev1.PodReasonUnschedulable
}

// isReplaceable reports whether a replacement pod could run elsewhere: the pod has a controller, mounts no PVC, and was
// not placed on the peer by a Migration.
func isReplaceable(local *corev1.Pod) bool {
	_, placed := local.Annotations[v1alpha1.AnnotationPlacement]
	return hasReplacement(local) && (isBurst(local) || !placed)
}

// hasReplacement reports whether a pod has a controller, and no PVC that would tie its replacement to the peer.
func hasReplacement(local *corev1.Pod) bool {
	return metav1.GetControllerOfNoCopy(local) != nil && len(translate.Claims(&local.Spec)) == 0
}

// isBurst reports whether bursting has sent a pod to a peer.
func isBurst(local *corev1.Pod) bool {
	_, burst := local.Annotations[v1alpha1.AnnotationBurst]
	return burst
}

// evictIn returns how much longer a pod that is displaced, or has no twin in a removed pool, waits before it is
// evicted. A negative value means now, and zero means never.
func (c *Controller) evictIn(local, twin *corev1.Pod, env planEnv) time.Duration {
	evictable := !env.peerLost && local.DeletionTimestamp == nil
	displaced := evictable && (isDisplaced(local, twin, env.sawTwinDeleted || env.isReplacement) || (twin == nil && env.poolRemoved)) && isReplaceable(local)
	since := c.displaced.observe(local.UID, displaced, env.now)
	switch {
	case evictable && twin == nil && c.isPermanentlyRejected(local):
		return -1 // the peer has rejected the pod twice
	case !displaced:
		return 0
	}

	timeout := RescheduleTimeout
	if twin != nil { // an autoscaler may add a node for it
		timeout += c.pair.Pool(local.Spec.NodeName).StartsWithin
	}
	if left := since.Add(timeout).Sub(env.now); left > 0 {
		return left
	}
	return -1
}

// planEviction evicts a pod that is displaced or permanently rejected.
func planEviction(node string, twinSeenGone bool) step {
	if !twinSeenGone {
		return step{kind: core.StepEvict, reason: reasonPermanentlyRejected, message: fmt.Sprintf(
			"%s permanently rejects this pod: its controller creates a replacement, which runs elsewhere", node)}
	}
	return step{kind: core.StepEvict, reason: reasonPlaceLost, message: fmt.Sprintf(
		"%s terminated this pod or its predecessor, and has had no capacity for it for at least %s: its controller creates a replacement, which may run anywhere that its policy allows",
		node, RescheduleTimeout)}
}

// planLeavePool removes a pod that gets no twin because its pool is removed. The pod of a Job is taken back instead,
// because the Job would count an eviction as a failure.
func planLeavePool(local *corev1.Pod, env planEnv) step {
	s := step{kind: core.StepEvict, reason: core.ReasonPoolRemoved, message: fmt.Sprintf(
		"%s: %s: the pod's controller creates a replacement", env.NodeName, poolRemovedMessage)}
	if isJobPod(local) && canTakeBack(local, nil, env.Env) {
		s = planTakeBackAnnotation(local, new(poolRemovedMessage))
	}
	s.confirmTwinGone = true
	return s
}

// evict uses the Eviction API, which honors PodDisruptionBudgets, unless the step is forced. A blocked eviction is
// retried.
func (c *Controller) evict(ctx context.Context, local *corev1.Pod, next step) error {
	preconditions := metav1.NewUIDPreconditions(string(local.UID))
	remove := func() error { return eviction.Evict(ctx, c.home.Config.Client, local, preconditions) }
	if next.patch != nil {
		if err := c.patchLocal(ctx, local, types.StrategicMergePatchType, next.patch, "status"); err != nil {
			return err
		}
	}

	if next.force {
		c.disrupted.record(local, serverclock.Home.Now())
		remove = func() error {
			return c.home.Config.Client.CoreV1().Pods(local.Namespace).Delete(ctx, local.Name,
				metav1.DeleteOptions{Preconditions: preconditions})
		}
	}

	err := remove()
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("evict pod %s/%s: %w", local.Namespace, local.Name, err)
	}

	c.home.Config.Events.Event(local, corev1.EventTypeWarning, next.reason, next.message)
	return nil
}
