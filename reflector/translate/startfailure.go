package translate

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

// sandboxFailureDelay is how long a mount or a sandbox must have been failing. Both often fail for the first seconds.
const sandboxFailureDelay = 30 * time.Second

// SandboxFailure returns the message of an Event that shows that a twin's kubelet keeps failing to mount a volume or to
// create its sandbox, or "". The status of a pod does not show that.
func SandboxFailure(e *corev1.Event, twin *corev1.Pod) string {
	_, last := EventSeen(e)
	if e.Reason != "FailedMount" && e.Reason != "FailedCreatePodSandBox" {
		return ""
	}

	starting := twin.Status.Phase == corev1.PodPending && twin.Status.StartTime != nil
	if !starting || last.Sub(twin.Status.StartTime.Time) < sandboxFailureDelay {
		return ""
	}
	return truncateMessage(e.Reason + ": " + e.Message)
}

// StartFailure returns why the kubelet of a twin cannot start it, or "". It considers only pods that could be replaced
// elsewhere without losing work: they have a controller and no PVC, and no container of a pod that runs once has started.
func StartFailure(local, twin *corev1.Pod, env Env) string {
	hasRun := func(c corev1.ContainerStatus) bool {
		return c.State.Waiting == nil || c.LastTerminationState.Terminated != nil
	}
	if twin.Status.Phase != corev1.PodPending || twin.Spec.NodeName == "" {
		return ""
	}

	replaceable := metav1.GetControllerOfNoCopy(local) != nil && len(Claims(&local.Spec)) == 0
	wouldLoseWork := local.Spec.RestartPolicy != corev1.RestartPolicyAlways && slices.ContainsFunc(twin.Status.ContainerStatuses, hasRun)
	if !replaceable || wouldLoseWork {
		return ""
	}
	all := slices.Concat(twin.Status.InitContainerStatuses, twin.Status.ContainerStatuses)
	for _, c := range all {
		if w := c.State.Waiting; w != nil && isStartFailure(w.Reason) {
			return w.Reason + ": " + w.Message
		}
	}
	if sandbox := podstatus.Condition(twin, corev1.PodReadyToStartContainers); slices.ContainsFunc(all, hasRun) ||
		(sandbox != nil && sandbox.Status == corev1.ConditionTrue) {
		return ""
	}
	return env.SandboxFailure
}

func isStartFailure(waitingReason string) bool {
	switch waitingReason {
	case "ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "ImageInspectError", "RegistryUnavailable",
		"SignatureValidationFailed", "CreateContainerConfigError", "CreateContainerError":
		return true
	}
	return false
}
