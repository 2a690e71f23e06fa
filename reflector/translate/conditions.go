package translate

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// isKubeletCondition reports whether the kubelet owns a condition type, in which case the local pod mirrors the twin.
// PodScheduled and the conditions of other controllers belong to home.
func isKubeletCondition(kind corev1.PodConditionType) bool {
	switch kind {
	case corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.ContainersReady, corev1.PodReady,
		corev1.PodResizePending, corev1.PodResizeInProgress, corev1.AllContainersRestarting:
		return true
	}
	return false
}

// Condition returns the condition of the given type, or nil.
func Condition(list []corev1.PodCondition, kind corev1.PodConditionType) *corev1.PodCondition {
	for i := range list {
		if list[i].Type == kind {
			return &list[i]
		}
	}
	return nil
}

// setCondition replaces the condition of the same type with c, or appends c. It modifies list in place.
func setCondition(list []corev1.PodCondition, c corev1.PodCondition) []corev1.PodCondition {
	if old := Condition(list, c.Type); old != nil {
		*old = c
		return list
	}
	return append(list, c)
}

// desiredConditions returns the conditions that local should have. Existing conditions keep their order and new ones
// are appended.
func desiredConditions(local, twin *corev1.Pod, phase corev1.PodPhase, observed int64, env Env) []corev1.PodCondition {
	pending := pendingCondition(local, twin, env)
	have := local.Status.Conditions
	list := make([]corev1.PodCondition, 0, len(have)+len(twin.Status.Conditions)+1)
	for i := range have {
		if have[i].Type == v1alpha1.PodConditionOffloaded {
			if pending != nil {
				list = append(list, *pending)
			}
		} else if !isKubeletCondition(have[i].Type) {
			list = append(list, localCondition(local, twin, i, observed))
		} else if c := mirroredCondition(local, twin, have[i].Type, observed); c != nil {
			list = append(list, *c)
		}
	}

	for i := range twin.Status.Conditions {
		kind := twin.Status.Conditions[i].Type
		if !isKubeletCondition(kind) || Condition(list, kind) != nil {
			continue
		}
		if c := mirroredCondition(local, twin, kind, observed); c != nil {
			list = append(list, *c)
		}
	}

	if pending != nil {
		list = setCondition(list, *pending)
	}
	if c := disruptionCondition(local, twin, phase, observed); c != nil {
		list = setCondition(list, *c)
	}
	return list
}

// localCondition returns the i-th condition of local, which home owns. Like a kubelet, it only updates the
// observedGeneration of PodScheduled.
func localCondition(local, twin *corev1.Pod, i int, observed int64) corev1.PodCondition {
	c := local.Status.Conditions[i]
	remote := podstatus.Condition(twin, c.Type)
	if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionTrue && remote != nil && remote.Status == corev1.ConditionTrue {
		c.ObservedGeneration = conditionGeneration(local, c.Type, remote.ObservedGeneration, observed)
	}
	return c
}

// mirroredCondition derives a condition of local from the twin. It returns nil if local should not have the condition.
func mirroredCondition(local, twin *corev1.Pod, kind corev1.PodConditionType, observed int64) *corev1.PodCondition {
	remote := podstatus.Condition(twin, kind)
	if remote == nil {
		return nil
	}

	c := *remote
	c.Message = LocalizeMessage(c.Message, twin.Namespace, local.Namespace)
	if kind == corev1.PodReady && len(local.Spec.ReadinessGates) > 0 {
		c = applyReadinessGates(local, readyIgnoringGate(twin, c))
	}
	if (kind == corev1.PodReady || kind == corev1.ContainersReady) && c.Status == corev1.ConditionTrue && podstatus.IsTerminal(twin) {
		// Only a kubelet clears them with the phase. A PodDisruptionBudget would count the pod as healthy.
		c.Status = corev1.ConditionFalse
		c.Reason = "Pod" + string(twin.Status.Phase)
	}

	c.ObservedGeneration = conditionGeneration(local, kind, remote.ObservedGeneration, observed)
	return &c
}

// conditionGeneration returns the observedGeneration for a condition of local. remote is the value on the twin's
// condition; if it is 0, local keeps its current value.
func conditionGeneration(local *corev1.Pod, kind corev1.PodConditionType, remote, observed int64) int64 {
	if remote != 0 {
		return observed
	}
	if old := podstatus.Condition(local, kind); old != nil {
		return old.ObservedGeneration // the API server does not allow clearing it
	}
	return 0
}

// applyReadinessGates combines ready, the twin's Ready condition without any gate, with the readiness gates of local,
// whose conditions are set at home. The reason and messages match the kubelet's.
func applyReadinessGates(local *corev1.Pod, ready corev1.PodCondition) corev1.PodCondition {
	if ready.Status != corev1.ConditionTrue {
		return ready
	}

	var missing []string
	since := ready.LastTransitionTime
	for _, gate := range local.Spec.ReadinessGates {
		c := podstatus.Condition(local, gate.ConditionType)
		if c != nil && since.Before(&c.LastTransitionTime) {
			since = c.LastTransitionTime
		}

		if c == nil {
			missing = append(missing, fmt.Sprintf("corresponding condition of pod readiness gate %q does not exist.", gate.ConditionType))
		} else if c.Status != corev1.ConditionTrue {
			missing = append(missing,
				fmt.Sprintf("the status of pod readiness gate %q is not \"True\", but %v", gate.ConditionType, c.Status))
		}
	}

	if len(missing) > 0 {
		ready.Status = corev1.ConditionFalse
		ready.Reason = reasonReadinessGatesNotReady
		ready.Message = strings.Join(missing, ", ")
	}

	ready.LastTransitionTime = since
	if old := podstatus.Condition(local, corev1.PodReady); old != nil && old.Status == ready.Status {
		ready.LastTransitionTime = old.LastTransitionTime
	}
	return ready
}

// pendingCondition returns the Offloaded condition while the provider's scheduler cannot place the twin or its kubelet
// cannot start it, and nil otherwise.
func pendingCondition(local, twin *corev1.Pod, env Env) *corev1.PodCondition {
	now := env.Now
	if why := StartFailure(local, twin, env); why != "" && !now.IsZero() {
		message := LocalizeMessage(why, twin.Namespace, local.Namespace)
		return new(notOffloadedCondition(local, v1alpha1.ReasonTwinCannotStart, message, metav1.NewTime(now)))
	}

	remote := podstatus.Condition(twin, corev1.PodScheduled)
	if remote == nil || remote.Status != corev1.ConditionFalse || remote.Reason != corev1.PodReasonUnschedulable {
		return nil
	}
	if now.IsZero() {
		now = remote.LastTransitionTime.Time
	}

	message := env.ScaleUp + LocalizeMessage(remote.Message, twin.Namespace, local.Namespace)
	return new(notOffloadedCondition(local, v1alpha1.ReasonTwinUnschedulable, message, metav1.NewTime(now)))
}

// notOffloadedCondition returns a False Offloaded condition. Its lastTransitionTime is since when local has had this
// reason, whatever the message, because timeouts at home count from it.
func notOffloadedCondition(local *corev1.Pod, reason, message string, now metav1.Time) corev1.PodCondition {
	c := corev1.PodCondition{
		Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse, Reason: reason, Message: message,
		LastTransitionTime: now.Rfc3339Copy(),
	}
	if old := podstatus.Condition(local, c.Type); old != nil {
		c.ObservedGeneration = old.ObservedGeneration // the API server does not allow clearing it
		if old.Status == c.Status && old.Reason == reason {
			c.LastTransitionTime = old.LastTransitionTime
		}
	}

	return c
}

// disruptionCondition returns the DisruptionTarget condition for a pod that is failing because of the peer: the twin's
// own condition, or a new one if the twin was deleted. It returns nil otherwise; until the pod fails, home owns the
// condition.
func disruptionCondition(local, twin *corev1.Pod, phase corev1.PodPhase, observed int64) *corev1.PodCondition {
	if phase != corev1.PodFailed || local.DeletionTimestamp != nil {
		return nil
	}

	if remote := podstatus.Condition(twin, corev1.DisruptionTarget); remote != nil && remote.Status == corev1.ConditionTrue {
		c := *remote
		c.Message = LocalizeMessage(c.Message, twin.Namespace, local.Namespace)
		c.ObservedGeneration = conditionGeneration(local, c.Type, remote.ObservedGeneration, observed)
		return &c
	}

	if !isDeletedByProvider(local, twin) {
		return nil
	}

	return &corev1.PodCondition{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: ReasonDeletionByProvider,
		Message:            "the pod was deleted in the cluster that ran it",
		LastTransitionTime: deletionStartTime(twin),
		ObservedGeneration: conditionGeneration(local, corev1.DisruptionTarget, 0, 0),
	}
}

// deletionStartTime returns when the pod's deletion was requested. The deletionTimestamp is the end of the grace
// period.
func deletionStartTime(pod *corev1.Pod) metav1.Time {
	at := *pod.DeletionTimestamp
	if grace := pod.DeletionGracePeriodSeconds; grace != nil {
		at = metav1.NewTime(at.Add(-time.Duration(*grace) * time.Second))
	}
	return at
}
