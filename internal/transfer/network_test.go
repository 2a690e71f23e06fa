package transfer

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPlan_KeepsTheLimitsForAPodWithoutNetwork(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.move(copyMethod)
	w.pods.update("db-0", func(pod *corev1.Pod) {
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: podstatus.ReasonNetworkUnavailable}}
	})

	name := w.begin(copyMethod, paused)
	w.runTo(name, v1alpha1.TransferCopying)
	w.run(360)
	if w.status(name).PodDown {
		w.fail("an outage of the network lifts maxDowntime and the pod's budget")
	}
}
