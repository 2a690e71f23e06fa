package handover

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

// Native pods keep serving until their replacements have a network.
func TestRollbackWaitsForTheNetwork(t *testing.T) {
	w := newWorld(t, 1)
	w.run(shop, Start, unlimited)
	w.tunnelDown = true
	w.twinReadiness = &corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse,
		Reason: podstatus.ReasonNetworkUnavailable, Message: "the tunnel to cloud is down"}

	step := w.run(shop, Rollback, unlimited)
	if step.Action != Wait || !strings.Contains(step.Message, w.twinReadiness.Message) {
		t.Errorf("the step is %+v", step)
	}
	if replicasOf(w.cloud.Find(deployment(shop, "web", 0))) == 0 {
		t.Error("web was stopped in the cloud")
	}
}
