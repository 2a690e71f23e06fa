package logs

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestNextRequest(t *testing.T) {
	startedAt := metav1.NewTime(time.Unix(100, 0))
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: startedAt}}
	terminated := func(id string) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ContainerID: id, StartedAt: startedAt}}
	}
	waiting := corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}}
	for name, row := range map[string]struct {
		status corev1.ContainerStatus
		done   completedLogs
		want   *logRequest // nil if there is nothing to read
	}{
		"not started": {corev1.ContainerStatus{State: waiting}, completedLogs{}, nil},
		"running": {corev1.ContainerStatus{ContainerID: "a", State: running}, completedLogs{},
			&logRequest{containerID: "a", follow: true, startedAt: 100e9}},
		"terminated": {corev1.ContainerStatus{ContainerID: "a", State: terminated("a")}, completedLogs{},
			&logRequest{containerID: "a", startedAt: 100e9}},
		"terminated, all read": {corev1.ContainerStatus{ContainerID: "a", State: terminated("a")}, completedLogs{current: "a"}, nil},
		"restarted: previous instance first": {
			corev1.ContainerStatus{ContainerID: "b", State: running, LastTerminationState: terminated("a"), RestartCount: 1},
			completedLogs{current: "a"},
			&logRequest{containerID: "a", previous: true, startedAt: 100e9}},
		"restarted, previous instance read": {
			corev1.ContainerStatus{ContainerID: "b", State: running, LastTerminationState: terminated("a"), RestartCount: 1},
			completedLogs{previous: "a"},
			&logRequest{containerID: "b", follow: true, restarts: 1, startedAt: 100e9}},
		"waiting to restart": {
			corev1.ContainerStatus{ContainerID: "b", State: waiting, LastTerminationState: terminated("b"), RestartCount: 1},
			completedLogs{previous: "a"},
			&logRequest{containerID: "b", previous: true, restarts: 1, startedAt: maxTime}},
		"waiting to restart, all read": {
			corev1.ContainerStatus{ContainerID: "b", State: waiting, LastTerminationState: terminated("b"), RestartCount: 1},
			completedLogs{previous: "b"}, nil},
		"terminated without a container ID": {corev1.ContainerStatus{State: terminated("")}, completedLogs{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var got *logRequest
			if r, ok := nextRequest(&row.status, row.done); ok {
				got = &r
			}
			if diff := cmp.Diff(row.want, got, cmp.AllowUnexported(logRequest{})); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
		})
	}
}
