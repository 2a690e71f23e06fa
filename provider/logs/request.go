package logs

import corev1 "k8s.io/api/core/v1"

// logRequest describes a log stream to open.
type logRequest struct {
	// containerID identifies the container instance whose log is expected.
	containerID string
	// previous requests the log of the previous instance.
	previous bool
	// follow streams until the container terminates.
	follow bool
	// restarts is the restart count of the instance.
	restarts int32
	// startedAt is when the current instance started, in Unix nanoseconds. Earlier lines belong to earlier instances.
	startedAt int64
}

// completedLogs holds the IDs of the container instances whose logs were read to the end.
type completedLogs struct {
	current, previous string
}

// nextRequest returns the next log to read for a container, if any. A terminated container is read once more, because
// EOF may also mean that the connection broke. After a restart, the previous instance is read once more too: the local
// status lags, so the earlier stream may have been that of another instance.
func nextRequest(s *corev1.ContainerStatus, done completedLogs) (logRequest, bool) {
	r := logRequest{containerID: s.ContainerID, restarts: s.RestartCount, startedAt: maxTime}
	last := s.LastTerminationState.Terminated
	switch state := s.State; {
	case state.Running != nil:
		r.follow = true
		r.startedAt = state.Running.StartedAt.UnixNano()
	case state.Terminated != nil && state.Terminated.ContainerID != "":
		r.containerID = state.Terminated.ContainerID
		r.startedAt = state.Terminated.StartedAt.UnixNano()
	default: // waiting: read the last terminated instance
		if last == nil || last.ContainerID == "" || last.ContainerID == done.previous {
			return logRequest{}, false
		}
		r.containerID = last.ContainerID
		r.previous = true
		return r, true
	}

	if last != nil && last.ContainerID != "" && last.ContainerID != done.previous {
		r.containerID = last.ContainerID
		r.previous = true
		r.follow = false
		r.restarts = max(0, r.restarts-1)
		return r, true
	}
	return r, r.containerID != "" && r.containerID != done.current
}

// findContainerStatus returns the status of a container of any kind, or nil.
func findContainerStatus(pod *corev1.Pod, container string) *corev1.ContainerStatus {
	for s := range allContainerStatuses(pod) {
		if s.Name == container {
			return s
		}
	}
	return nil
}

// allContainerStatuses yields the statuses of init, regular and ephemeral containers.
func allContainerStatuses(pod *corev1.Pod) func(yield func(*corev1.ContainerStatus) bool) {
	return func(yield func(*corev1.ContainerStatus) bool) {
		for _, list := range [...][]corev1.ContainerStatus{
			pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses, pod.Status.EphemeralContainerStatuses,
		} {
			for i := range list {
				if !yield(&list[i]) {
					return
				}
			}
		}
	}
}
