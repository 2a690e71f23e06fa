package pods

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// step is the next action for a pod. The comment of each field names the kinds that use it.
type step struct {
	kind core.StepKind

	twin         *corev1.Pod   // create
	patch        []byte        // patch, set status, hold, patch local; evict: of the status, may be nil
	subresource  string        // patch; empty for the pod itself
	gracePeriod  time.Duration // delete twin
	ifUnchanged  bool          // delete twin: only if it still has its resourceVersion
	reason       string        // set status, delete local, evict: reason of an Event to record; may be empty
	message      string        // set status, delete local, evict: message of that Event
	err          error         // none: an internal error to log
	requeueAfter time.Duration // none: when to reconcile again; 0 for never

	// confirmTwinGone (all steps that write the local pod) requires a live read to confirm that the twin does not exist,
	// because the cache may be stale.
	confirmTwinGone bool
	// confirmLocalGone (delete twin) requires a live read to confirm that the local pod with this UID does not exist.
	confirmLocalGone types.UID
	// markUsed (create) is the result of Volumes.ConfirmMounts.
	markUsed func(context.Context) error
}

// planEnv is the input of plan besides the two pods.
type planEnv struct {
	translate.Env

	now time.Time
	// clockSkew is how far the clock of home's API server, which sets the timestamps of objects, is ahead of now.
	clockSkew time.Duration
	// refusal is why the pod may not be offloaded; empty if it may.
	refusal string
	// waitFor names an object that must reach the provider before the twin is created; empty if there is none.
	waitFor string
	// syncErr is why an object that the pod references cannot be copied.
	syncErr core.SyncError
	// result is the status with which the twin had finished before it was deleted, if the pod has not reported it yet.
	result *corev1.PodStatus
	// sawTwinDeleted is true if the watch has reported the deletion of this pod's twin.
	sawTwinDeleted bool
	// deletionCause is the DisruptionTarget condition of that twin, if the provider had begun to terminate it.
	deletionCause *corev1.PodCondition
	// recreateIn is how much longer the peer may be unreachable before the pod is removed and replaced elsewhere. A
	// negative value means now, and zero means never.
	recreateIn time.Duration
	// rejected is true if the peer has rejected the pod's template for a reason that a retry does not change.
	rejected bool
	// guardWait is how much longer a pod that is taken back waits until its template is kept off the node.
	guardWait time.Duration
	// poolRemoved is true if the pod's node takes no new twins.
	poolRemoved bool
	// peerLost is true if the peer has been unreachable for longer than the virtual node's hysteresis.
	peerLost bool
	// networkOutage is why the twin has no path to home; empty if it has one, or if that is unknown.
	networkOutage string
}

// apiNow returns the current time on the clock of home's API server.
func (e planEnv) apiNow() time.Time { return e.now.Add(e.clockSkew) }

// minGracePeriod is the grace period of a twin whose local pod no longer exists. It is what a kubelet grants a
// force-deleted pod.
const minGracePeriod = time.Second

// removalTimeout is how long home's API server may take to remove a pod that has no grace period and no finalizers.
const removalTimeout = 5 * time.Second

// reasonPeerLost is the Event reason for a pod whose peer has been unreachable for longer than its policy allows.
const reasonPeerLost = "PeerLost"

// plan returns the next step for a local pod and its twin. Either may be nil. A twin always has our origin label,
// because foreign pods are not cached. plan does not modify its arguments.
func plan(local, twin *corev1.Pod, env planEnv) step {
	switch {
	case local == nil && twin == nil:
		return step{kind: core.StepNone}
	case local == nil:
		return planOrphan(twin)
	case twin != nil && core.OriginUID(twin) != local.UID:
		// The twin belongs to an earlier pod of the same name, or to a later one that is not cached yet.
		if env.peerLost { // the twin cannot be deleted now, and the pod must survive the outage like any other
			return plan(local, nil, env)
		}
		return planOrphan(twin)
	case env.result != nil:
		return planResult(local, env)
	case env.recreateIn < 0 && !podstatus.IsTerminal(local):
		return planRecreate(local, env.apiNow())
	case local.DeletionTimestamp != nil:
		return planDeleting(local, twin, env)
	case podstatus.IsTerminal(local):
		return planTerminal(local, twin, env)
	case hasTakeBack(local) && !env.peerLost:
		return planTakeBack(local, twin, env)
	case twin == nil:
		return planWithoutTwin(local, env)
	default:
		return planWithTwin(local, twin, env)
	}
}

// planOrphan deletes a twin whose local pod is not in the cache.
func planOrphan(twin *corev1.Pod) step {
	s := planDeleteTwin(twin, minGracePeriod)
	if s.kind == core.StepDeleteTwin {
		s.confirmLocalGone = core.OriginUID(twin)
	}
	return s
}

// planDeleteTwin deletes the twin, unless it is already terminating with this grace period or a shorter one.
func planDeleteTwin(twin *corev1.Pod, grace time.Duration) step {
	if twin.DeletionTimestamp != nil && twin.DeletionGracePeriodSeconds != nil &&
		*twin.DeletionGracePeriodSeconds <= int64(grace.Seconds()) {
		return step{kind: core.StepNone}
	}
	return step{kind: core.StepDeleteTwin, gracePeriod: grace}
}

// planDeleting handles a terminating local pod. The pod is removed only after its containers have terminated.
func planDeleting(local, twin *corev1.Pod, env planEnv) step {
	if twin == nil {
		if final := planFinalStatus(local, translate.FailedStatus(local, metav1.NewTime(env.apiNow()))); final.kind != core.StepNone {
			final.confirmTwinGone = !env.sawTwinDeleted
			return final
		}
		return planDeleteLocal(local, !env.sawTwinDeleted, env.apiNow())
	}

	if twin.DeletionTimestamp != nil && podstatus.IsTerminal(twin) {
		if final := planFinalStatus(local, translate.PodStatus(local, twin, env.Env)); final.kind != core.StepNone {
			return final
		}
		return planDeleteLocal(local, false, env.apiNow())
	}

	grace := remainingGrace(local, env.apiNow())
	if twin.DeletionTimestamp == nil || isGraceShortened(local, twin) {
		return step{kind: core.StepDeleteTwin, gracePeriod: grace}
	}
	return planStopServing(local, twin, env)
}

// planDeletingWithoutNamespace handles a terminating local pod that has no tenant namespace. If the pod has run, its
// twin may still be terminating along with that namespace, so it gets its grace period.
func planDeletingWithoutNamespace(local *corev1.Pod, env planEnv) step {
	if left := local.DeletionTimestamp.Sub(env.apiNow()); left > 0 && core.HasStarted(local) && !podstatus.IsTerminal(local) {
		return step{kind: core.StepNone, requeueAfter: left}
	}
	env.sawTwinDeleted = true
	return planDeleting(local, nil, env)
}

// planFinalStatus writes the terminal status first if the pod has finalizers: the Job controller, for example, removes
// its finalizer only from a terminal pod. Without finalizers the pod disappears at once, and the write is saved.
func planFinalStatus(local *corev1.Pod, status corev1.PodStatus) step {
	if len(local.Finalizers) == 0 || podstatus.IsTerminal(local) {
		return step{kind: core.StepNone}
	}
	return planStatus(local, status)
}

// planDeleteLocal removes the local pod. If its grace period is already 0, removal was requested before, and is
// imminent or blocked by a finalizer. The API server removes a pod in two writes, and stops after the first if the
// client disconnects (BeforeDelete in k8s.io/apiserver/pkg/registry/rest). So the request is repeated after
// removalTimeout.
func planDeleteLocal(local *corev1.Pod, confirmTwinGone bool, now time.Time) step {
	if ptr.Deref(local.DeletionGracePeriodSeconds, 1) == 0 {
		if len(local.Finalizers) > 0 {
			return step{kind: core.StepNone}
		}
		if wait := local.DeletionTimestamp.Add(removalTimeout).Sub(now); wait > 0 {
			return step{kind: core.StepNone, requeueAfter: wait}
		}
	}
	return step{kind: core.StepDeleteLocal, confirmTwinGone: confirmTwinGone}
}

// remainingGrace returns what is left of the local pod's grace period, in whole seconds. It is at least one second,
// because zero would remove the twin before its containers have terminated. It is rounded up, because the API truncates
// deletionTimestamp to seconds, and the twin of a pod that was just deleted should get the full period.
func remainingGrace(local *corev1.Pod, now time.Time) time.Duration {
	left := (local.DeletionTimestamp.Sub(now) + time.Second - 1).Truncate(time.Second)
	return max(left, minGracePeriod)
}

// isGraceShortened reports whether the local pod was deleted again with a shorter grace period than the twin has. The
// deletion timestamps come from different clocks and cannot be compared.
func isGraceShortened(local, twin *corev1.Pod) bool {
	l := local.DeletionGracePeriodSeconds
	t := twin.DeletionGracePeriodSeconds
	return l != nil && t != nil && max(*l, 1) < *t
}

// planTerminal handles a local pod in a terminal phase. A terminal twin is kept for its logs until the local pod is
// deleted. Its status is still copied, because a kubelet may report Failed, for example after a deadline, before the
// containers have terminated.
func planTerminal(local, twin *corev1.Pod, env planEnv) step {
	if twin == nil {
		return step{kind: core.StepNone}
	}
	if podstatus.IsTerminal(twin) {
		return planFinished(local, twin, env)
	}
	return planDeleteTwin(twin, time.Duration(ptr.Deref(twin.Spec.TerminationGracePeriodSeconds, 30))*time.Second)
}

// planWithoutTwin handles a local pod that should run and has no twin.
func planWithoutTwin(local *corev1.Pod, env planEnv) step {
	if core.HasStarted(local) && local.Spec.RestartPolicy != corev1.RestartPolicyAlways {
		s := planStatus(local, translate.TwinDeletedStatus(local, metav1.NewTime(env.apiNow())))
		s.confirmTwinGone = !env.sawTwinDeleted || env.peerLost // a lost peer may have recorded a result
		return s
	}
	if env.deletionCause != nil && !env.peerLost { // the twin has terminated faster than it was reconciled
		if s := planDisruption(local, *env.deletionCause, env); s.kind != core.StepNone {
			return s
		}
	}
	if env.refusal != "" {
		return planNotOffloaded(local, core.ReasonNotAllowed, env.refusal, env.apiNow())
	}

	if env.peerLost {
		return planPeerLost(local)
	}
	if env.poolRemoved {
		return planNotOffloaded(local, core.ReasonPoolRemoved, env.NodeName+": "+poolRemovedMessage+
			": check borrow.pools and the provider's share.pools, or recreate the pod", env.apiNow())
	}
	if env.syncErr != (core.SyncError{}) {
		return planNotOffloaded(local, env.syncErr.Reason, env.syncErr.Message, env.apiNow())
	}
	if env.waitFor != "" {
		return step{kind: core.StepNone}
	}

	return planCreate(local, env)
}

// planCreate creates the twin of a local pod.
func planCreate(local *corev1.Pod, env planEnv) step {
	twin := translate.Twin(local, env.Env)
	if awaitsResult(local) {
		twin.Annotations[v1alpha1.AnnotationKeepResult] = "true"
	}
	if core.HasStarted(local) || env.sawTwinDeleted {
		twin.Annotations[v1alpha1.AnnotationRescheduleCount] = "true"
	}
	return step{kind: core.StepCreate, twin: twin}
}

// planWithTwin handles a local pod that should run and has a twin.
func planWithTwin(local, twin *corev1.Pod, env planEnv) step {
	if env.peerLost {
		return planPeerLost(local)
	}

	if isTerminating(twin) {
		// The exit of its containers does not apply to the local pod, unless they had already completed.
		switch {
		case twin.Spec.NodeName == "": // it has never run
			return step{kind: core.StepNone}
		case twin.Status.Phase != corev1.PodSucceeded || local.Spec.RestartPolicy == corev1.RestartPolicyAlways:
			return planDisruption(local, translate.DeletionCause(twin, local.Namespace), env)
		}
	} else if patch, subresource, err := translate.Drift(local, twin, env.Env); err != nil {
		return step{kind: core.StepNone, err: err}
	} else if patch != nil {
		return step{kind: core.StepPatch, patch: patch, subresource: subresource}
	}

	env.Now = env.apiNow()
	status := translate.PodStatus(local, twin, env.Env)
	applyNetworkOutage(&status, local, env)
	s := planStatus(local, status)
	s.message = disruptionMessage(local, &status, env.NodeName)
	if s.message != "" {
		s.reason = reasonDisrupted
	}
	return s
}

// planPeerLost only adds tolerations without a time limit, so that the taint manager does not evict the pod during the
// outage.
func planPeerLost(local *corev1.Pod) step {
	patch, err := holdPatch(local)
	if patch == nil {
		return step{kind: core.StepNone, err: err}
	}
	return step{kind: core.StepHold, patch: patch}
}

// planRecreate removes a pod whose peer is unreachable, so that its controller creates a replacement. The twin becomes
// an orphan, and is deleted when the peer is reachable again.
func planRecreate(local *corev1.Pod, now time.Time) step {
	s := planDeleteLocal(local, false, now)
	s.reason = reasonPeerLost
	s.message = "the peer is unreachable; the pod is recreated elsewhere, as its OffloadPolicy specifies"
	return s
}

// planNotOffloaded sets the Offloaded condition to False and records an Event.
func planNotOffloaded(local *corev1.Pod, reason, message string, now time.Time) step {
	s := planStatus(local, translate.RejectedStatus(local, reason, message, metav1.NewTime(now)))
	s.reason = reason
	s.message = message
	return s
}

func planStatus(local *corev1.Pod, status corev1.PodStatus) step {
	patch, err := translate.StatusPatch(local, status)
	if patch == nil {
		return step{kind: core.StepNone, err: err}
	}
	return step{kind: core.StepSetStatus, patch: patch}
}

// isSettled reports whether a twin's status should be written at once. Other statuses are debounced, because the next
// change usually follows within milliseconds.
func isSettled(twin *corev1.Pod) bool {
	if podstatus.IsTerminal(twin) || twin.DeletionTimestamp != nil {
		return true
	}
	return podstatus.IsReady(twin)
}
