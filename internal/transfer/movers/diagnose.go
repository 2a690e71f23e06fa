package movers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// evidence is what the API shows of a mover that is not running.
type evidence struct {
	job *batchv1.Job
	pod *corev1.Pod // the newest; may be nil
	// events are about the pod, or about the Job if there is no pod.
	events []corev1.Event
	// pvcEvents holds the Events of each target PVC, including those from the peer, while the receiver has no node.
	pvcEvents [][]corev1.Event
}

// newestPod returns the pod that was created last, or nil.
func newestPod(pods []*corev1.Pod) *corev1.Pod {
	if len(pods) == 0 {
		return nil
	}
	return slices.MaxFunc(pods, func(a, b *corev1.Pod) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
}

// isServing reports whether a mover's container runs and has an address.
func isServing(pod *corev1.Pod) bool {
	return pod != nil && pod.Status.PodIP != "" && containerStatus(pod).State.Running != nil
}

// lacksNode reports whether a pod, or its twin, is not scheduled yet. Volumes are provisioned before that.
func lacksNode(pod *corev1.Pod) bool {
	return isActive(pod) && (pod.Spec.NodeName == "" || failedCondition(pod, v1alpha1.PodConditionOffloaded) != nil)
}

// diagnose explains why a mover is not serving.
func diagnose(e end, in evidence) *obstacle {
	switch {
	case ptr.Deref(in.job.Spec.Suspend, false):
		return waitf("Job %s of %s is suspended: resume it, or exempt it from the controller that suspends it", in.job.Name, e)
	case in.pod == nil:
		return diagnoseMissingPod(e, latestEvent(in.events, isWarning))
	case in.pod.DeletionTimestamp != nil:
		return progressf("waiting for pod %s of %s to terminate", in.pod.Name, e)
	case podstatus.IsTerminal(in.pod):
		return waitf("pod %s of %s has ended and will be replaced: %s", in.pod.Name, e,
			cmp.Or(in.pod.Status.Message, lastExit(in.pod), string(in.pod.Status.Phase)))
	case lacksNode(in.pod):
		return cmp.Or(diagnoseStorage(e, in.pvcEvents), diagnoseScheduling(e, in))
	}

	return diagnoseContainer(e, in)
}

func diagnoseMissingPod(e end, event *corev1.Event) *obstacle {
	switch {
	case event == nil:
		return progressf("waiting for the pod of %s to be created", e)
	case violatesPodSecurity(event.Message):
		return refusef("the pod of %s is forbidden; if the cluster's default is restricted, give the namespace that label too "+
			"(pod-security.kubernetes.io/enforce): %s", e, event.Message)
	case strings.Contains(event.Message, "quota"):
		return waitf("the pod of %s does not fit into a ResourceQuota; raise it by two pods and the workload's requests: %s", e, event.Message)
	}
	return waitf("the pod of %s cannot be created: %s", e, event.Message)
}

func violatesPodSecurity(message string) bool {
	return strings.Contains(message, "violates PodSecurity")
}

// diagnoseStorage returns what keeps a volume from being provisioned, or nil. Only the latest Event of a PVC counts,
// because earlier problems may be solved.
func diagnoseStorage(e end, pvcEvents [][]corev1.Event) (found *obstacle) {
	for _, events := range pvcEvents {
		// Provisioners repeat these two around each failure.
		event := latestEvent(events, func(e *corev1.Event) bool { return e.Reason != "ExternalProvisioning" && e.Reason != "Provisioning" })
		if event == nil {
			continue
		}

		pvc := event.InvolvedObject.Name
		message := event.Message
		switch {
		case strings.Contains(message, "storageclass.storage.k8s.io") && strings.Contains(message, "not found"),
			strings.Contains(message, "no storage class is set"):
			return refusef("PVC %s of %s has no StorageClass there; choose one with --storage-class: %s", pvc, e, message)
		case isWarning(event) && found == nil:
			found = waitf("PVC %s of %s is not provisioned: %s", pvc, e, message)
		}
	}

	return found
}

func diagnoseScheduling(e end, in evidence) *obstacle {
	reserves := ""
	if in.pod.Annotations[v1alpha1.AnnotationMoverReservation] != "" {
		reserves = ", which reserves the workload's requests,"
	}

	if c := failedCondition(in.pod, v1alpha1.PodConditionOffloaded); c != nil {
		switch {
		case c.Reason == v1alpha1.ReasonTwinUnschedulable:
			return waitf("pod %s of %s%s is unschedulable there: %s", in.pod.Name, e, reserves, c.Message)
		case violatesPodSecurity(c.Message):
			return refusef("pod %s of %s is forbidden there: %s", in.pod.Name, e, c.Message)
		}
		return waitf("pod %s of %s cannot start there: %s", in.pod.Name, e, c.Message)
	}

	if c := failedCondition(in.pod, corev1.PodScheduled); c != nil {
		return waitf("pod %s of %s%s is unschedulable: %s", in.pod.Name, e, reserves, c.Message)
	}
	return progressf("waiting for pod %s of %s to get its volumes and a node", in.pod.Name, e)
}

func diagnoseContainer(e end, in evidence) *obstacle {
	status := containerStatus(in.pod)
	for _, init := range in.pod.Status.InitContainerStatuses {
		switch w := init.State.Waiting; {
		case w == nil || w.Message == "":
		case init.Name == copyContainer:
			status = init
		default:
			return waitf("%s cannot run the workload's image %s, so the pod could not start there either: %s", e, init.Image, w.Message)
		}
	}

	waiting := ptr.Deref(status.State.Waiting, corev1.ContainerStateWaiting{})
	switch {
	case status.State.Running != nil && e.peer() != "":
		return waitf("home has no route to pod %s of %s: run spillway doctor %s", in.pod.Name, e, e.peer())
	case waiting.Reason == "InvalidImageName":
		return refusef("the image of %s is invalid; correct the chart's values: %s", e, waiting.Message)
	case strings.Contains(waiting.Reason, "Image"):
		return waitf("pod %s of %s cannot pull its image; if that needs the chart's imagePullSecrets, copy them to namespace %s: %s",
			in.pod.Name, e, in.pod.Namespace, waiting.Message)
	case waiting.Message == "" || waiting.Reason == "CrashLoopBackOff":
		if exit := lastExit(in.pod); exit != "" {
			return waitf("pod %s of %s is restarting: %s", in.pod.Name, e, exit)
		}
	default:
		return waitf("pod %s of %s cannot start: %s", in.pod.Name, e, waiting.Message)
	}

	// That the pod was unschedulable before it got its node is no longer a cause.
	if event := latestEvent(in.events, func(e *corev1.Event) bool { return isWarning(e) && e.Reason != "FailedScheduling" }); event != nil {
		if isPVCMountFailure(event, in.pod) && in.pod.Annotations[v1alpha1.AnnotationMoverHost] != "" {
			return waitf("pod %s of %s cannot mount the source; if its driver cannot mount a disk twice, use --offline-copy: %s",
				in.pod.Name, e, event.Message)
		}
		return waitf("pod %s of %s cannot start: %s", in.pod.Name, e, event.Message)
	}
	return progressf("waiting for pod %s of %s to start", in.pod.Name, e)
}

// isPVCMountFailure reports whether an Event says that a driver has failed to mount one of a pod's PVCs. The kubelet also
// gives the reason FailedMount to failures of other volumes, of attachments, and of its own waits.
func isPVCMountFailure(event *corev1.Event, pod *corev1.Pod) bool {
	fromMount := strings.Contains(event.Message, "MountVolume.SetUp failed") ||
		strings.Contains(event.Message, "MountVolume.MountDevice failed")

	// For a PVC, the message names the PersistentVolume, which home does not know if it is in a peer.
	namesOtherVolume := slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim == nil && strings.Contains(event.Message, fmt.Sprintf("for volume %q", v.Name))
	})

	return event.Reason == "FailedMount" && fromMount && !namesOtherVolume
}

// diagnoseRoute explains why two movers that are running have no session. cause is the error that the one at home reports.
func diagnoseRoute(remote end, pod *corev1.Pod, cause string) *obstacle {
	if containerStatus(pod).RestartCount > 0 {
		return waitf("connecting to %s, which has restarted: %s", remote, cmp.Or(lastExit(pod), cause))
	}
	if cause == "" {
		return progressf("connecting to %s", remote)
	}
	return waitf("%s cannot connect to %s; if this lasts, run spillway doctor %s: %s", remote.other(), remote, remote.peer(), cause)
}

// lastExit describes why a mover's container last terminated, or returns "".
func lastExit(pod *corev1.Pod) string {
	status := containerStatus(pod)
	exit := cmp.Or(status.State.Terminated, status.LastTerminationState.Terminated)
	switch {
	case exit == nil:
		return ""
	case exit.Reason == "OOMKilled":
		return fmt.Sprintf("it ran out of memory at its limit of %s; allow more in the namespace's LimitRanges and "+
			"ResourceQuotas, and start the transfer again",
			pod.Spec.Containers[0].Resources.Limits.Memory())
	}

	return strings.TrimSuffix(fmt.Sprintf("it exited with code %d: %s", exit.ExitCode, strings.TrimSpace(exit.Message)), ": ")
}

func containerStatus(pod *corev1.Pod) corev1.ContainerStatus {
	for _, status := range pod.Status.ContainerStatuses {
		if status.Name == containerName {
			return status
		}
	}
	return corev1.ContainerStatus{}
}

// failedCondition returns a condition of a pod if it is False, and otherwise nil.
func failedCondition(pod *corev1.Pod, kind corev1.PodConditionType) *corev1.PodCondition {
	if c := podstatus.Condition(pod, kind); c != nil && c.Status == corev1.ConditionFalse {
		return c
	}
	return nil
}

func isWarning(event *corev1.Event) bool { return event.Type == corev1.EventTypeWarning }

// latestEvent returns the matching Event that was seen last, or nil. Times have whole seconds, and a Warning wins a tie.
func latestEvent(events []corev1.Event, matches func(*corev1.Event) bool) (latest *corev1.Event) {
	var at time.Time
	for i := range events {
		event := &events[i]
		_, seen := translate.EventSeen(event)
		supersedes := latest == nil || seen.After(at) || (seen.Time.Equal(at) && isWarning(event))
		if matches(event) && supersedes {
			latest = event
			at = seen.Time
		}
	}

	return latest
}
