package pods

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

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
	serves := podstatus.IsReady(twin) && env.networkOutage == ""
	if !podstatus.IsReady(local) || serves || env.peerLost {
		return step{kind: core.StepNone}
	}

	notReady := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: "ContainersNotReady"}
	if env.networkOutage != "" {
		notReady.Reason = podstatus.ReasonNetworkUnavailable
		notReady.Message = env.networkOutage
	}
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
