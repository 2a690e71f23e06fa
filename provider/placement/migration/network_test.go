package migration

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// newOutageFixture returns a fixture whose pods have no network at the place x.broken.
func newOutageFixture(t *testing.T) *statefulFixture {
	x := newStatefulFixture(t, 2, 0)
	x.whileBroken = func(pod *corev1.Pod) {
		if x.broken != "" {
			pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse,
				Reason: podstatus.ReasonNetworkUnavailable, Message: "the tunnel to west is down"}}
		}
	}
	return x
}

func TestOutage_SuspendsTheStep(t *testing.T) {
	x := newOutageFixture(t)
	x.broken = "west"
	x.run(2 * int(defaultStepTimeout.Seconds()))
	x.expectStatus(v1alpha1.MigrationMoving, reasonNoNetwork, "pod db-1 has no network: the tunnel to west is down")
	x.expect("1>west")

	x.broken = ""
	x.until(completed)
	x.expect("1>west, 0>west")
}

func TestOutage_AnAbortedTransferStartsNoRollback(t *testing.T) {
	x := newOutageFixture(t)
	x.copying = func(transfer *v1alpha1.VolumeTransfer) bool {
		if transfer.Spec.PVCs[0].Name == "data-db-1" {
			return finishCopy(transfer)
		}
		x.broken = "west"
		return failCopy(transfer)
	}

	x.until(v1alpha1.MigrationPaused)
	x.run(60)
	if len(x.transfers) != 2 {
		t.Errorf("the transfers are %s", x.history())
	}
}

func TestOutage_RequestedRollback(t *testing.T) {
	for method, want := range map[v1alpha1.TransferMethod]string{
		v1alpha1.TransferCopy:          "1>west, 0>west",
		v1alpha1.TransferDiscardWrites: "1>west, 0>west, 0>home DiscardWrites, 1>home DiscardWrites",
	} {
		t.Run(string(method), func(t *testing.T) {
			x := newOutageFixture(t)
			x.until(completed)
			x.broken = "west"
			x.rollBack(method)
			x.run(120)
			x.expect(want)

			x.broken = ""
			x.until(rolledBack)
		})
	}
}
