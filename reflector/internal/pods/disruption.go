package pods

import (
	"cmp"
	"fmt"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// reasonDisrupted is the Event reason for a pod whose twin the provider terminates, or whose node there is deleted.
	// reasonNodeTainted replaces it if the cause is the provider's taint manager, for example on a dead node.
	reasonDisrupted   = "DisruptedAtProvider"
	reasonNodeTainted = "NodeTaintedAtProvider"
	// reasonTaintManager and reasonPodGC are DisruptionTarget reasons of the kube-controller-manager.
	reasonTaintManager = "DeletionByTaintManager"
	reasonPodGC        = "DeletionByPodGC"
)

// A pod that is created within replacementWindow of the disruption of a pod of the same controller counts as its
// replacement. The disruption is remembered for disruptionTTL.
const (
	replacementWindow = time.Minute
	disruptionTTL     = 10 * time.Minute
)

// disruptedOwners remembers the controllers whose pods the provider has terminated. Their replacements can be bound to the
// virtual node before it shows that the capacity is gone, and are then displaced like the pods that they replace. The zero
// value is ready to use.
type disruptedOwners struct {
	mu   sync.Mutex
	last map[types.UID]time.Time // guarded by mu; by the clock of home's API server
}

func (d *disruptedOwners) record(pod *corev1.Pod, now time.Time) {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil || isJobPod(pod) { // a Job would count another eviction as a failure
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.last == nil {
		d.last = map[types.UID]time.Time{}
	}
	if _, known := d.last[owner.UID]; !known {
		maps.DeleteFunc(d.last, func(_ types.UID, at time.Time) bool { return now.Sub(at) > disruptionTTL })
	}
	d.last[owner.UID] = now
}

func (d *disruptedOwners) isReplacement(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	at, known := d.last[owner.UID]
	return known && pod.CreationTimestamp.Sub(at).Abs() <= replacementWindow
}

// isTerminating reports whether a twin is being deleted. The pod garbage collector fails the pods of a missing node
// first, and deletes them afterwards.
func isTerminating(twin *corev1.Pod) bool {
	target := podstatus.Condition(twin, corev1.DisruptionTarget)
	return twin.DeletionTimestamp != nil || (twin.Status.Phase == corev1.PodFailed && target != nil && target.Reason == reasonPodGC)
}

// planDisruption handles a local pod whose twin the provider deletes.
//
// A pod with a controller gets the twin's DisruptionTarget condition and is deleted, as an eviction at home would do.
// That has already passed the PodDisruptionBudgets that the provider honors. The pod stays until its twin is gone, so a
// StatefulSet's pod never runs twice. A pod without a controller only stops being Ready, because it may get a new twin.
func planDisruption(local *corev1.Pod, cause corev1.PodCondition, env planEnv) step {
	now := metav1.NewTime(env.apiNow())
	message := fmt.Sprintf("%s terminates this pod: %s", env.NodeName, cause.Message)
	if metav1.GetControllerOfNoCopy(local) == nil {
		s := planStatus(local, translate.StatusWithCondition(local, corev1.PodCondition{
			Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: cause.Reason, Message: cause.Message,
		}, now))
		s.reason = reasonDisrupted
		s.message = message
		return s
	}

	s := planStatus(local, translate.StatusWithCondition(local, cause, now))
	s.kind = core.StepEvict
	s.force = true
	s.reason = reasonDisrupted
	s.message = message
	if cause.Reason == reasonTaintManager {
		s.reason = reasonNodeTainted
	}
	return s
}

// planStopServing copies the loss of readiness from the twin of a terminating pod. A Service without ready endpoints
// uses those that are terminating, for as long as their pods are Ready.
func planStopServing(local, twin *corev1.Pod, env planEnv) step {
	if !podstatus.IsReady(local) || podstatus.IsReady(twin) || env.peerLost {
		return step{kind: core.StepNone}
	}
	notReady := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: "ContainersNotReady"}
	return planStatus(local, translate.StatusWithCondition(local, notReady, metav1.NewTime(env.apiNow())))
}

// disruptionMessage returns the message of an Event for a change of status that the provider has caused without deleting
// the twin, or "" if there is no such change.
func disruptionMessage(local *corev1.Pod, status *corev1.PodStatus, node string) string {
	before := podstatus.Condition(local, corev1.PodReady)
	ready := translate.Condition(status.Conditions, corev1.PodReady)
	switch {
	case status.Phase == corev1.PodFailed && !podstatus.IsTerminal(local) && status.Reason != "":
		return fmt.Sprintf("%s has failed this pod: %s", node, cmp.Or(status.Message, status.Reason))
	case ready != nil && ready.Reason == v1alpha1.ReasonNodeDeleted && (before == nil || before.Reason != ready.Reason):
		return fmt.Sprintf("%s has lost this pod: %s", node, ready.Message)
	}
	return ""
}
