package translate

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPodStatus_CannotStart(t *testing.T) {
	const (
		job      = "metadata: {ownerReferences: [{kind: Job, controller: true}]}\nspec: {restartPolicy: Never"
		replica  = "metadata: {ownerReferences: [{kind: ReplicaSet, controller: true}]}\nspec: {restartPolicy: Always"
		pull     = "{name: a, state: {waiting: {reason: ImagePullBackOff, message: denied}}}"
		creating = "containerStatuses: [{name: a, state: {waiting: {reason: ContainerCreating}}}]"
		running  = "{name: b, state: {running: {}}}"
	)

	for name, row := range map[string]struct{ local, twin, sandbox, want string }{
		"a failed pull":                  {job, "containerStatuses: [" + pull + "]", "", "ImagePullBackOff: denied"},
		"of an init container":           {job, "initContainerStatuses: [" + pull + "]", "", "ImagePullBackOff: denied"},
		"after an init container":        {job, "initContainerStatuses: [" + running + "], containerStatuses: [" + pull + "]", "", "ImagePullBackOff: denied"},
		"a Job that has begun":           {job, "containerStatuses: [" + pull + ", " + running + "]", "", ""},
		"a replica whose sidecar runs":   {replica, "containerStatuses: [" + pull + ", " + running + "]", "", "ImagePullBackOff: denied"},
		"no controller":                  {"spec: {restartPolicy: Never", "containerStatuses: [" + pull + "]", "", ""},
		"a PVC":                          {job + ", volumes: [{persistentVolumeClaim: {claimName: a}}]", "containerStatuses: [" + pull + "]", "", ""},
		"a slow pull":                    {job, creating, "", ""},
		"a failed mount":                 {job, creating, "FailedMount: no driver", "FailedMount: no driver"},
		"a mount that has succeeded now": {job, creating + ", conditions: [{type: PodReadyToStartContainers, status: 'True'}]", "FailedMount: no driver", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var local, twin corev1.Pod
			if err := yaml.Unmarshal([]byte(row.local+"}"), &local); err != nil {
				t.Fatal(err)
			}
			if err := yaml.Unmarshal([]byte("{spec: {nodeName: a}, status: {phase: Pending, "+row.twin+"}}"), &twin); err != nil {
				t.Fatal(err)
			}

			var got string
			status := PodStatus(&local, &twin, Env{Now: time.Unix(1, 0), SandboxFailure: row.sandbox})
			if c := Condition(status.Conditions, v1alpha1.PodConditionOffloaded); c != nil && c.Reason == v1alpha1.ReasonTwinCannotStart {
				got = c.Message
			}
			if got != row.want {
				t.Errorf("%s: %q, want %q", name, got, row.want)
			}
		})
	}
}

func TestSandboxFailure(t *testing.T) {
	start := metav1.Unix(1000, 0)
	twin := &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodPending, StartTime: &start}}
	for _, row := range []struct {
		reason string
		after  time.Duration
		want   string
	}{{"FailedMount", time.Minute, "FailedMount: why"}, {"FailedMount", time.Second, ""}, {"DNSConfigForming", time.Minute, ""}} {
		t.Run(fmt.Sprintf("%s after %s", row.reason, row.after), func(t *testing.T) {
			e := &corev1.Event{Reason: row.reason, Message: "why", FirstTimestamp: start, LastTimestamp: metav1.NewTime(start.Add(row.after))}
			if got := SandboxFailure(e, twin); got != row.want {
				t.Errorf("%s after %s: %q", row.reason, row.after, got)
			}
		})
	}
}
