package translate

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// PodStatus returns the desired status of local, given its twin. The result shares memory with both pods and must not
// be modified. Timestamps come from the twin, except that of the Offloaded condition.
//
// A terminal local pod keeps its status, except for containers that had not yet terminated. An unscheduled twin changes
// nothing on a new local pod, unless it is unschedulable, which the Offloaded condition reports. If the provider
// deletes the twin, a pod with restartPolicy Always keeps its phase because the twin will be recreated; other pods fail
// with DisruptionTarget.
//
// The caller must have checked that twin belongs to local (v1alpha1.AnnotationOriginUID).
func PodStatus(local, twin *corev1.Pod, env Env) corev1.PodStatus {
	if podstatus.IsTerminal(local) {
		return finalStatus(local, twin, env)
	}

	from := &twin.Status
	s := local.Status // home owns the fields that are not set below; see fields.md
	s.ObservedGeneration = observedGeneration(local, twin, env)
	s.Phase = desiredPhase(local, twin)
	s.Message = LocalizeMessage(from.Message, twin.Namespace, local.Namespace)
	s.Reason = truncateMessage(from.Reason)
	s.StartTime = from.StartTime
	s.PodIP, s.PodIPs = podIPs(from, env)
	s.HostIP, s.HostIPs = hostIPs(from, env)
	copyContainerStatuses(&s, local, twin)

	s.Resize = from.Resize
	s.AllocatedResources = from.AllocatedResources
	s.Resources = from.Resources
	s.Conditions = desiredConditions(local, twin, s.Phase, s.ObservedGeneration, env)
	if slices.Contains(env.Skip, SubresourceResize) {
		// The twin's kubelet has not seen the resize. Without this condition, clients would consider it complete.
		s.Conditions = setCondition(s.Conditions, corev1.PodCondition{
			Type: corev1.PodResizePending, Status: corev1.ConditionTrue, Reason: corev1.PodReasonDeferred,
			Message:            env.NodeName + " has not accepted the resize yet: see the pod's Events",
			ObservedGeneration: s.ObservedGeneration,
		})
	}

	if awaitsAlias(local, twin, env) {
		holdForAlias(&s, twin)
	}
	return s
}

// finalStatus returns the status of a terminal local pod, updated for containers that terminated after the pod did.
func finalStatus(local, twin *corev1.Pod, env Env) corev1.PodStatus {
	s := local.Status
	if twin.Status.Phase != s.Phase || twin.DeletionTimestamp != nil || local.DeletionTimestamp != nil || !hasUnterminatedContainers(&s) {
		return s
	}
	copyContainerStatuses(&s, local, twin)
	s.Conditions = desiredConditions(local, twin, s.Phase, s.ObservedGeneration, env)
	return s
}

func hasUnterminatedContainers(s *corev1.PodStatus) bool {
	for _, list := range [...][]corev1.ContainerStatus{s.InitContainerStatuses, s.ContainerStatuses, s.EphemeralContainerStatuses} {
		for i := range list {
			if list[i].State.Terminated == nil {
				return true
			}
		}
	}
	return false
}

// desiredPhase returns the phase that local should have, given its twin.
func desiredPhase(local, twin *corev1.Pod) corev1.PodPhase {
	switch twin.Status.Phase {
	case corev1.PodPending, corev1.PodRunning:
		return twin.Status.Phase
	case corev1.PodSucceeded, corev1.PodFailed:
		if isDeletedByProvider(local, twin) && local.Spec.RestartPolicy == corev1.RestartPolicyAlways {
			return local.Status.Phase
		}
		return twin.Status.Phase
	}
	return local.Status.Phase
}

// isDeletedByProvider reports whether the twin is being deleted although the local pod is not.
func isDeletedByProvider(local, twin *corev1.Pod) bool {
	return twin.DeletionTimestamp != nil && local.DeletionTimestamp == nil
}

// observedGeneration returns local's generation once the twin is up to date and its kubelet has observed it, and the
// current value until then. Deleting local also increments its generation, but that alone does not justify a write.
func observedGeneration(local, twin *corev1.Pod, env Env) int64 {
	current := local.Status.ObservedGeneration
	switch seen := twin.Status.ObservedGeneration; {
	case current == local.Generation, local.DeletionTimestamp != nil, seen == 0, seen < twin.Generation:
		return current
	}
	if patch, _ := nextPatch(local, twin, env); patch != nil {
		return current
	}
	return local.Generation
}

// podIPs returns the addresses at which home reaches the twin.
func podIPs(from *corev1.PodStatus, env Env) (string, []corev1.PodIP) {
	if env.MapIP == nil {
		return from.PodIP, from.PodIPs
	}

	var list []corev1.PodIP
	for _, remote := range from.PodIPs {
		if ip := mapIP(remote.IP, env); ip != "" {
			list = append(list, corev1.PodIP{IP: ip})
		}
	}

	if len(list) == 0 {
		return mapIP(from.PodIP, env), nil
	}
	return list[0].IP, list
}

func mapIP(ip string, env Env) string {
	remote, err := netip.ParseAddr(ip)
	if err != nil {
		return ""
	}
	if local := env.MapIP(remote); local.IsValid() {
		return local.String()
	}
	return ""
}

// hostIPs returns the virtual node's addresses once the twin has a node. The API allows one per IP family.
func hostIPs(from *corev1.PodStatus, env Env) (string, []corev1.HostIP) {
	if from.HostIP == "" || len(env.NodeIPs) == 0 {
		return "", nil
	}

	first := env.NodeIPs[0]
	list := []corev1.HostIP{{IP: first.String()}}
	for _, other := range env.NodeIPs[1:] {
		if other.Is4() != first.Is4() {
			list = append(list, corev1.HostIP{IP: other.String()})
			break
		}
	}
	return list[0].IP, list
}

// copyContainerStatuses copies to s the twin's statuses for the containers in local's spec.
func copyContainerStatuses(s *corev1.PodStatus, local, twin *corev1.Pod) {
	from := &twin.Status
	remote := twin.Namespace
	home := local.Namespace
	s.InitContainerStatuses = localizeStatuses(knownStatuses(from.InitContainerStatuses, local.Spec.InitContainers), remote, home)
	s.ContainerStatuses = localizeStatuses(knownStatuses(from.ContainerStatuses, local.Spec.Containers), remote, home)
	s.EphemeralContainerStatuses = localizeStatuses(
		knownEphemeralStatuses(from.EphemeralContainerStatuses, local.Spec.EphemeralContainers), remote, home)
}

// knownStatuses drops the statuses of containers that the provider's admission injected.
func knownStatuses(statuses []corev1.ContainerStatus, containers []corev1.Container) []corev1.ContainerStatus {
	return filterStatuses(statuses, func(name string) bool {
		return slices.ContainsFunc(containers, func(c corev1.Container) bool { return c.Name == name })
	})
}

func knownEphemeralStatuses(statuses []corev1.ContainerStatus, containers []corev1.EphemeralContainer) []corev1.ContainerStatus {
	return filterStatuses(statuses, func(name string) bool {
		return slices.ContainsFunc(containers, func(c corev1.EphemeralContainer) bool { return c.Name == name })
	})
}

// filterStatuses returns the statuses for which isKnown is true. It copies the slice only if it removes any.
func filterStatuses(statuses []corev1.ContainerStatus, isKnown func(name string) bool) []corev1.ContainerStatus {
	unknown := func(s corev1.ContainerStatus) bool { return !isKnown(s.Name) }
	if !slices.ContainsFunc(statuses, unknown) {
		return statuses
	}
	return slices.DeleteFunc(slices.Clone(statuses), unknown)
}

// TwinDeletedStatus returns the status of a local pod whose twin has disappeared and will not be recreated. It adds
// DisruptionTarget to FailedStatus, so that Jobs do not count an application failure. A terminal pod keeps its status.
// The result is a deep copy.
func TwinDeletedStatus(local *corev1.Pod, now metav1.Time) corev1.PodStatus {
	s := FailedStatus(local, now)
	if podstatus.IsTerminal(local) {
		return s
	}

	s.Reason = ReasonDeletionByProvider
	s.Message = "the pod was deleted in the cluster that ran it"
	s.Conditions = setCondition(s.Conditions, corev1.PodCondition{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: ReasonDeletionByProvider, Message: s.Message,
		LastTransitionTime: now.Rfc3339Copy(),
	})
	return s
}

// FailedStatus returns the final status of a deleted local pod whose containers' exits were never observed. The pod is
// Failed, and its unfinished containers are terminated with ContainerStatusUnknown and exit code 137, as the kubelet
// reports containers that it cannot find. A terminal pod keeps its status. The result is a deep copy.
func FailedStatus(local *corev1.Pod, now metav1.Time) corev1.PodStatus {
	s := *local.Status.DeepCopy()
	if podstatus.IsTerminal(local) {
		return s
	}

	now = now.Rfc3339Copy()
	s.Phase = corev1.PodFailed
	for _, list := range [...][]corev1.ContainerStatus{s.InitContainerStatuses, s.ContainerStatuses, s.EphemeralContainerStatuses} {
		for i := range list {
			markStatusUnknown(&list[i], now)
		}
	}

	s.Conditions = slices.DeleteFunc(s.Conditions, func(c corev1.PodCondition) bool { return c.Type == v1alpha1.PodConditionOffloaded })
	for _, kind := range [...]corev1.PodConditionType{corev1.ContainersReady, corev1.PodReady} {
		s.Conditions = setCondition(s.Conditions, corev1.PodCondition{
			Type: kind, Status: corev1.ConditionFalse, Reason: "PodFailed", LastTransitionTime: now,
		})
	}
	return s
}

// markStatusUnknown marks a container as terminated with an unknown result. A container that never started stays
// waiting.
func markStatusUnknown(c *corev1.ContainerStatus, now metav1.Time) {
	neverStarted := c.State.Running == nil && c.LastTerminationState.Terminated == nil
	if c.State.Terminated != nil || neverStarted {
		return
	}

	started := metav1.Time{}
	no := false
	if c.State.Running != nil {
		started = c.State.Running.StartedAt
	}

	c.State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{
		ExitCode: 137, Reason: "ContainerStatusUnknown", ContainerID: c.ContainerID, StartedAt: started, FinishedAt: now,
		Message: "the container was terminated because its pod was deleted in the cluster that ran it",
	}}
	c.Ready = false
	c.Started = &no
}

// RejectedStatus returns the status of a local pod whose twin the peer rejects. The pod is Pending, as if it had never
// had a twin, and its Offloaded condition is False with the given CamelCase reason and the provider's message.
// Repeating the call at a later time gives the same status. A terminal pod keeps its status. The result shares memory
// with local.
func RejectedStatus(local *corev1.Pod, reason, message string, now metav1.Time) corev1.PodStatus {
	if podstatus.IsTerminal(local) {
		return local.Status
	}
	s := PodStatus(local, &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodPending}}, Env{})
	s.Conditions = setCondition(slices.Clone(s.Conditions), notOffloadedCondition(local, reason, message, now))
	return s
}
