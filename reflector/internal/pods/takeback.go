package pods

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// The placer decides that a pod is taken back. That takes three writes: delete the pending twin, remove the
// Job's finalizer so that the Job counts no failure, and delete the pod. v1alpha1.AnnotationTakeBack stays on the pod
// throughout and no twin is created for it, so each step follows from the objects alone, also after a restart.

const (
	// TakeBackTTL is how long the template of a pod that was taken back is kept off its node, so that the scheduler
	// binds the replacement elsewhere.
	TakeBackTTL = time.Minute
	// guardDelay is how long such a pod stays after that has begun, so that the guard exists before the replacement.
	guardDelay = 2 * time.Second
	// reasonTakenBack is the Event reason for a pod that is taken back.
	reasonTakenBack = "TakenBack"
	// reasonPlaceLost replaces it if the provider has terminated the pod's twin, and has no capacity for a new one.
	reasonPlaceLost = "PlaceLost"
)

// hasTakeBack reports whether taking a pod back is requested.
func hasTakeBack(local *corev1.Pod) bool {
	_, requested := local.Annotations[v1alpha1.AnnotationTakeBack]
	return requested
}

// canTakeBack reports whether a pod waits for the peer and would be replaced. A pod that got the annotation from its
// template has no Offloaded condition yet; deleting it and each replacement would never end.
func canTakeBack(local, twin *corev1.Pod, env translate.Env) bool {
	offloaded := podstatus.Condition(local, v1alpha1.PodConditionOffloaded)
	switch {
	case offloaded == nil || metav1.GetControllerOfNoCopy(local) == nil || len(translate.Claims(&local.Spec)) > 0:
		return false
	case twin == nil || (twin.Spec.NodeName == "" && !podstatus.IsTerminal(twin)):
		return true
	}
	// The kubelet fails a pending twin once it is deleted. That must not reach a Job.
	deleted := twin.DeletionTimestamp != nil && twin.Status.Phase != corev1.PodSucceeded
	return offloaded.Reason == v1alpha1.ReasonTwinCannotStart && (deleted || translate.StartFailure(local, twin, env) != "")
}

// planTakeBack handles a local pod with v1alpha1.AnnotationTakeBack. twin may be nil.
func planTakeBack(local, twin *corev1.Pod, env planEnv) step {
	switch {
	case !canTakeBack(local, twin, env.Env):
		return planPatchMetadata(local, "annotations", map[string]any{v1alpha1.AnnotationTakeBack: nil})
	case twin != nil:
		s := planDeleteTwin(twin, minGracePeriod)
		s.ifUnchanged = true // it may be bound or started at any moment
		return s
	case env.guardWait > 0:
		return step{kind: core.StepNone, requeueAfter: env.guardWait}
	case slices.Contains(local.Finalizers, batchv1.JobTrackingFinalizer):
		others := slices.DeleteFunc(slices.Clone(local.Finalizers), func(f string) bool { return f == batchv1.JobTrackingFinalizer })
		s := planPatchMetadata(local, "finalizers", others)
		s.confirmTwinGone = true
		return s
	}

	s := planDeleteLocal(local, true, env.apiNow())
	s.reason = takeBackReason(local, env)
	s.message = fmt.Sprintf("%s has not started this pod, so it is deleted and its controller creates a replacement: %.512s",
		env.NodeName, local.Annotations[v1alpha1.AnnotationTakeBack])
	return s
}

// takeBackReason returns the Event reason for a pod that canTakeBack accepts.
func takeBackReason(local *corev1.Pod, env planEnv) string {
	reason := podstatus.Condition(local, v1alpha1.PodConditionOffloaded).Reason
	lacksCapacity := reason == v1alpha1.ReasonTwinUnschedulable || reason == v1alpha1.ReasonTwinRefused
	switch {
	case removal.IsJobPod(local):
		return reasonTakenBack
	case reason == core.ReasonPoolRemoved:
		return core.ReasonPoolRemoved
	case lacksCapacity && core.HasStarted(local):
		return reasonPlaceLost
	case env.rejected && !isBurst(local):
		return reasonPermanentlyRejected
	}

	return reasonTakenBack
}

// canTakeBackWithoutNamespace reports whether a pod that is taken back can have no twin: its status shows none, and
// the peer has no tenant namespace for it.
func (c *Controller) canTakeBackWithoutNamespace(local *corev1.Pod) bool {
	namespaces := c.pair.State().Namespaces
	return hasTakeBack(local) && !core.IsReportedRunning(local) && namespaces != nil && namespaces[local.Namespace] == ""
}

func (c *Controller) takeBackWithoutNamespace(ctx context.Context, local *corev1.Pod) (time.Duration, error) {
	env := planEnv{Env: translate.Env{NodeName: local.Spec.NodeName}, now: time.Now(), clockSkew: serverclock.Home.Ahead()}
	env.guardWait = c.keepOffNode(local, nil, env)
	next := planTakeBack(local, nil, env)
	next.confirmTwinGone = false // there is no namespace to read
	return next.requeueAfter, c.apply(ctx, nil, local, nil, next)
}

// planPatchMetadata merges a value into a field of the local pod's metadata, unless the pod has changed.
func planPatchMetadata(local *corev1.Pod, field string, value any) step {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": local.ResourceVersion, field: value}})
	if err != nil {
		return step{kind: core.StepNone, err: err}
	}
	return step{kind: core.StepPatchLocal, patch: patch}
}

// keepOffNode keeps the template of a pod that is being taken back off its node, once the twin is gone. It returns how
// much longer the pod waits for that to take effect. Bursting chooses a place for the replacements of its own pods.
func (c *Controller) keepOffNode(local, twin *corev1.Pod, env planEnv) time.Duration {
	if twin != nil || !hasTakeBack(local) || !canTakeBack(local, nil, env.Env) || isBurst(local) || env.peerLost {
		return 0
	}

	template, ok := templateOf(local)
	if !ok {
		return 0
	}

	ttl := TakeBackTTL
	if env.rejected {
		ttl = RejectionTTL
	}

	known := c.takenBack.has(template, env.now)
	c.takenBack.set(template, env.now.Add(ttl))
	if !known {
		c.home.NotifyOpenChanged()
	}
	return c.leaving.observe(local.UID, true, env.now).Add(guardDelay).Sub(env.now)
}
