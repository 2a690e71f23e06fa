package movers

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	podsecurity "k8s.io/pod-security-admission/api"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
)

func TestDiagnose_AdvisesAnOfflineCopyOnlyForTheSource(t *testing.T) {
	for name, row := range map[string]struct {
		message string
		advises bool
	}{
		"publishing the source": {`MountVolume.SetUp failed for volume "pvc-1" : device already mounted`, true},
		"staging the source":    {`MountVolume.MountDevice failed for volume "pvc-1" : device is busy`, true},
		"the Secret":            {`MountVolume.SetUp failed for volume "keys" : failed to sync secret cache`, false},
		"the attachment":        {`MountVolume.WaitForAttach failed for volume "pvc-1" : timed out`, false},
		"an unbound PVC":        {`Unable to attach or mount volumes: unmounted volumes=[volume-0]: PVC is not bound`, false},
	} {
		t.Run(name, func(t *testing.T) {
			spec := toPeer()
			job := jobFor(t, spec, true, podsecurity.LevelBaseline)
			pod := &corev1.Pod{ObjectMeta: job.Spec.Template.ObjectMeta, Spec: job.Spec.Template.Spec}
			pod.Spec.NodeName = spec.Pod.Spec.NodeName
			events := []corev1.Event{{Type: corev1.EventTypeWarning, Reason: "FailedMount", Message: row.message}}

			got := diagnose(end{spec.Transfer, mover.Sender}, evidence{job: job, pod: pod, events: events}).message

			if strings.Contains(got, "--offline-copy") != row.advises || !strings.Contains(got, row.message) {
				t.Errorf("got %q, want the Event's message, and advice: %t", got, row.advises)
			}
		})
	}
}
